//go:build !linux && !darwin

package diskspace

// Shared measures nothing on this platform.
func Shared(dir, other string) (free, total uint64, ok bool) { return 0, 0, false }
