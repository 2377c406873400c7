package txn

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// pauses holds the latest ScanResult.Resume of each prefix whose writers a call has paused. A pause lasts
// through the call's retries, because a node declines one that follows right after another.
type pauses map[string]func()

func (p pauses) resume() {
	for _, prefix := range slices.Sorted(maps.Keys(p)) {
		p[prefix]()
	}
}

// markContended sets Error.Contended in the error of a call that has spent longer on tries that lost a conflict
// than on the last one.
func markContended(err error, lost, last time.Duration) error {
	var e *Error
	if lost <= last || !errors.As(err, &e) || e.Kind != Unavailable {
		return err
	}
	marked := *e
	marked.Contended = true
	return &marked
}
