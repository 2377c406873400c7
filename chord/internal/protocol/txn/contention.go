package txn

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// pauses holds the ScanResult.Resume of each scan with which a call has paused writers. The pauses last through
// the call's retries, because the writes that one of them releases would invalidate the next try.
type pauses struct {
	resumes []func()
	scans   map[string]int // by prefix
}

// maxPausedScans is how often a call scans one prefix before the writers get a turn. Further tries would
// hardly succeed, because some node evidently ignores the pause.
const maxPausedScans = 4

func (p *pauses) add(prefix string, resume func()) {
	if p.scans == nil {
		p.scans = map[string]int{}
	}
	p.resumes = append(p.resumes, resume)
	p.scans[prefix]++
}

// extend reports whether the writers stay paused for another scan of prefix.
func (p *pauses) extend(prefix string) bool {
	if p.scans[prefix] >= maxPausedScans {
		p.resume()
	}
	return len(p.resumes) > 0
}

func (p *pauses) resume() {
	for _, resume := range p.resumes {
		resume()
	}
	*p = pauses{}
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

// Yielder is an optional interface of Registers, for a caller that has a better answer to rivals than intents.
type Yielder interface {
	// Outvoted is called whenever a one-shot transaction has lost a vote, and has had no effect. last is set if it would
	// now use intents. If Outvoted returns an error, Run returns that error.
	Outvoted(last bool) error
}

// yield returns the error with which a transaction ends after a vote with the given outcome, or nil.
func yield(r Registers, outcome register.Outcome, last bool) error {
	if y, ok := r.(Yielder); ok && outcome == register.Held {
		return y.Outvoted(last)
	}
	return nil
}
