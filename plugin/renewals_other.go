//go:build !linux

package plugin

import (
	"errors"
	"iter"
	"time"
)

// On other systems than Linux, a plugin does not stand in for its host.

func sharedClock() (time.Duration, error) { return 0, errors.ErrUnsupported }

func reportRenewal(string, string, time.Duration) {}

type renewalSocket struct{}

func (*renewalSocket) listen(string) (string, error) { return "", nil }

func (*renewalSocket) reports() iter.Seq2[string, time.Duration] {
	return func(func(string, time.Duration) bool) {}
}

func (*renewalSocket) close() {}
