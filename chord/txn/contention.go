package txn

import (
	"errors"
	"time"
)

// pauses holds the ScanResult.Resume of each scan with which a call has paused writers. The pauses last through
// the call's retries, because the writes that one of them releases would invalidate the next try.
type pauses []func()

func (p *pauses) resume() {
	for _, resume := range *p {
		resume()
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
