package process

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"
)

// blockSize is the unit in which stat(2) reports allocated space.
const blockSize = 512

// Allocated returns the disk space that a directory occupies, in bytes. Preallocated space counts even if
// nothing has been written to it.
func Allocated(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		var s syscall.Stat_t
		if err == nil {
			err = syscall.Lstat(path, &s)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil // removed during the walk
		}
		sum += s.Blocks * blockSize
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("measure disk usage: %w", err)
	}
	return sum, nil
}
