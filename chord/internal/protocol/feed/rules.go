//go:build !mutation

package feed

func holds(rule) bool { return true }
