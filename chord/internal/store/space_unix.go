//go:build unix

package store

import (
	"io/fs"
	"syscall"
)

// allocated returns the disk space of a file, which for a preallocated one exceeds its length.
func allocated(info fs.FileInfo) uint64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Blocks) * 512
	}
	return uint64(info.Size())
}
