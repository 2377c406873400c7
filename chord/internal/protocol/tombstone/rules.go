//go:build !mutation

package tombstone

func holds(rule) bool { return true }
