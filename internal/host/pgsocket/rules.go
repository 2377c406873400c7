//go:build !mutation

package pgsocket

// holds reports whether a rule is enabled. The compiler removes the call.
func holds(rule) bool { return true }
