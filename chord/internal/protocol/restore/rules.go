//go:build !mutation

package restore

func holds(rule) bool { return true }
