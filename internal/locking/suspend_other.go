//go:build !linux

package locking

import "time"

// newSuspended returns the function for machineClock.suspended. Suspended time is not available on this
// platform.
func newSuspended() func() time.Duration {
	return func() time.Duration { return 0 }
}
