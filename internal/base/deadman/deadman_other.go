//go:build !linux

package deadman

import (
	"errors"
	"time"
)

// A Timer exists only on Linux.
type Timer struct{}

// New fails.
func New() (*Timer, error) { return nil, errors.New("only Linux has a timer that kills a process") }

// Reset does nothing.
func (*Timer) Reset(time.Duration) {}

// Stop does nothing.
func (*Timer) Stop() {}
