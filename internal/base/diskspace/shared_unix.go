//go:build linux || darwin

package diskspace

import "syscall"

// poolTolerance is how much the free space of one pool may change between two measurements, in bytes.
const poolTolerance = 1 << 20

// A volume is the file system of a directory.
type volume struct {
	device, kind uint64
	// total leaves out the blocks that are reserved for root, as df does.
	free, total uint64
}

// Shared measures the space from which both directories draw. ok is false if each has its own, or if either cannot be examined.
func Shared(dir, other string) (free, total uint64, ok bool) {
	a, aErr := volumeOf(dir)
	b, bErr := volumeOf(other)
	if aErr != nil || bErr != nil || !a.sharesSpaceWith(b) {
		return 0, 0, false
	}
	return b.free, b.total, true
}

func volumeOf(dir string) (volume, error) {
	var file syscall.Stat_t
	if err := syscall.Stat(dir, &file); err != nil {
		return volume{}, err
	}
	var fs syscall.Statfs_t
	if err := syscall.Statfs(dir, &fs); err != nil {
		return volume{}, err
	}
	block := uint64(fs.Bsize)
	return volume{
		device: uint64(file.Dev), kind: uint64(fs.Type),
		free: fs.Bavail * block, total: (fs.Blocks - fs.Bfree + fs.Bavail) * block,
	}, nil
}

// sharesSpaceWith also recognizes the subvolumes of Btrfs and the datasets of ZFS. Each has a device of its own, but all
// report the free space of their pool.
func (v volume) sharesSpaceWith(other volume) bool {
	difference := max(v.free, other.free) - min(v.free, other.free)
	return v.device == other.device || v.kind == other.kind && difference <= poolTolerance
}
