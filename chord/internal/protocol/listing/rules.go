//go:build !mutation

package listing

func holds(rule) bool { return true }
