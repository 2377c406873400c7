//go:build !mutation

package vote

func holds(rule) bool { return true }
