package locking

import (
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

// Clock IDs for clock_gettime(2). Only the second keeps running while the machine is suspended.
const (
	clockMonotonic = 1
	clockBoottime  = 7
)

// newSuspended returns the function for machineClock.suspended. A delay between reading the two clocks can
// only make their difference too small, so the function returns the largest difference seen.
func newSuspended() func() time.Duration {
	var largest atomic.Int64
	return func() time.Duration {
		boottime, ok := readClock(clockBoottime)
		monotonic, both := readClock(clockMonotonic)
		for known := largest.Load(); ok && both && boottime-monotonic > known; known = largest.Load() {
			largest.CompareAndSwap(known, boottime-monotonic)
		}
		return time.Duration(largest.Load())
	}
}

// readClock returns a clock's value in nanoseconds. It fails if the clock does not exist or a sandbox
// forbids the call.
func readClock(clock uintptr) (ns int64, ok bool) {
	var t syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clock, uintptr(unsafe.Pointer(&t)), 0)
	return t.Nano(), errno == 0
}
