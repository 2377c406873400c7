//go:build !mutation

package reconfig

func holds(rule) bool { return true }
