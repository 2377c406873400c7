//go:build !linux

package process

import (
	"errors"
	"time"
)

// CPUTime always fails, because it requires Linux.
func CPUTime(int) (time.Duration, error) {
	return 0, errors.New("reading the CPU time of other processes requires Linux")
}
