package kv

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
)

// passTime is the longest that a pass should take, so that each key is found well within its last session.Horizon.
const passTime = session.Horizon / 2

// An indexPass is the state of the repeated passes over the store's index of expiring keys. They find the keys that are not
// tracked, because they were far from due or there was no room, and they remove the index's stale rows.
type indexPass struct {
	// after is the cursor, and nextPage the uptime at which the next page is due.
	after    string
	nextPage time.Duration
	// found counts the keys of this pass. expected is those of the last pass, plus all changes since.
	found, expected int
	// hurried is how many more passes must end before pages are paced again.
	hurried int
	// needsTimeline is set once this pass, or a change during it, has had a key for the timekeeper.
	needsTimeline bool
	// completed is set once a pass has ended.
	completed bool
}

// hurry has every key read again without delay. It does not start over, because under heavy writes the last keys would
// then never be reached.
func (p *indexPass) hurry() {
	p.hurried = 1
	if p.after != "" {
		p.hurried = 2
	}
}

// pause returns the time between two pages.
func (p *indexPass) pause() time.Duration {
	return min(sweepInterval, passTime/time.Duration(1+p.expected/sweepPageSize))
}

// readIndex reads the pages of the pass that are due.
func (e *expirer) readIndex(ctx context.Context) error {
	p, now := &e.pass, e.service.core.Uptime()
	if p.hurried > 0 {
		p.nextPage = now
	}
	// Pages may be due more often than the caller runs, but a long stall must not be made up for at once.
	for p.nextPage = max(p.nextPage, now-time.Second); p.nextPage <= now; p.nextPage += p.pause() {
		page, err := e.service.core.Store.Expiring(ctx, p.after, sweepPageSize)
		if err != nil {
			return err
		}
		e.observe(page.Keys)
		p.after = page.Next
		p.found += len(page.Keys)
		if !page.More {
			e.timekeeper.needed.Store(p.needsTimeline)
			*p = indexPass{nextPage: p.nextPage, expected: p.found, hurried: max(p.hurried-1, 0), completed: true}
		}
	}
	return nil
}
