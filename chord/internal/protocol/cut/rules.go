//go:build !mutation

package cut

func holds(rule) bool { return true }
