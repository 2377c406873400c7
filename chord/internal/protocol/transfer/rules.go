//go:build !mutation

package transfer

func holds(rule) bool { return true }
