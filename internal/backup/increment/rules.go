//go:build !mutation

package increment

func holds(rule) bool { return true }
