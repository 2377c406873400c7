//go:build !mutation

package barrier

// Holds reports whether a rule is enabled. The compiler removes the call.
func Holds(Rule) bool { return true }
