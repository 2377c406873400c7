package process

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the user and system time that a process has used so far. It includes all threads, even
// those that have exited.
func CPUTime(pid int) (time.Duration, error) {
	// The ID of a process's CPU clock holds the inverted PID in the upper bits. The lower three bits select
	// the scheduler's clock for the whole process rather than for one thread. See clock_getcpuclockid(3).
	const scheduled = 2
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|scheduled), &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}
