//go:build linux || darwin

package diskspace

import "syscall"

// Shared measures the file system that holds both directories. ok is false if they are on different ones, or if either
// cannot be examined. The total leaves out the blocks that are reserved for root, as df does.
func Shared(dir, other string) (free, total uint64, ok bool) {
	var a, b syscall.Stat_t
	if syscall.Stat(dir, &a) != nil || syscall.Stat(other, &b) != nil || a.Dev != b.Dev {
		return 0, 0, false
	}
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil {
		return 0, 0, false
	}
	block := uint64(fs.Bsize)
	return fs.Bavail * block, (fs.Blocks - fs.Bfree + fs.Bavail) * block, true
}
