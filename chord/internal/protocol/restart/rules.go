//go:build !mutation

package restart

func holds(rule) bool { return true }
