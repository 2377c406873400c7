//go:build !unix

package backup

// mountPoint returns "", because mount points are unknown on this platform.
func mountPoint(string) string { return "" }
