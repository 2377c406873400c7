package memfs

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// allocateExtent returns memory outside the Go heap.
func allocateExtent() ([]byte, error) {
	extent, err := unix.Mmap(-1, 0, extentBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, fmt.Errorf("allocate memory: %w", err)
	}
	// A huge page would fill the unwritten end of each file. The call fails only on a kernel that has none.
	_ = unix.Madvise(extent, unix.MADV_NOHUGEPAGE)
	return extent, nil
}

func freeExtent(extent []byte) {
	err := unix.Munmap(extent)
	if err != nil { // The process has too many mappings to split one. It can still return the pages.
		_ = unix.Madvise(extent, unix.MADV_DONTNEED)
	}
}
