package cluster

import (
	"fmt"
	"syscall"
	"unsafe"
)

// FillDisk simulates a full disk: until the process exits, every write that would extend a file beyond size
// bytes fails. It lowers RLIMIT_FSIZE, which needs neither a mount nor privileges. Writes fail with EFBIG,
// whereas a real full disk returns ENOSPC.
func (m *Member) FillDisk(size uint64) error {
	if !m.Running() {
		return fmt.Errorf("cannot fill the disk of member %q: not running", m.Name)
	}
	m.log.Notef("disk full: files are limited to %d bytes", size)
	limit := syscall.Rlimit{Cur: size, Max: size}
	_, _, errno := syscall.RawSyscall6(syscall.SYS_PRLIMIT64, uintptr(m.PID()), syscall.RLIMIT_FSIZE, uintptr(unsafe.Pointer(&limit)), 0, 0, 0)
	if errno != 0 {
		return fmt.Errorf("limit the file size of member %q: %w", m.Name, errno)
	}
	return nil
}
