package backend

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// minRound and maxRound bound the time that a pace assumes for a read and a write.
	minRound = 200 * time.Microsecond
	maxRound = 500 * time.Millisecond
	// contestRounds is for how many rounds a sign of another writer counts.
	contestRounds = 30
	// maxStreak is how many batches a host writes in a row during a contest.
	maxStreak = 5
	// usualLosses is how often a host may lose in a row before its pauses grow.
	usualLosses = 8
)

// A pace spaces the batches of a line, so that the hosts that compete for a key take turns. A host that has lost tries
// again soon. One that has won writes a few more batches without reading, which makes up for the rounds that the
// contest has cost, and then stands back. If the losers backed off instead, the winner would keep winning.
type pace struct {
	mu sync.Mutex
	// round is how long the last batch with a read took.
	round time.Duration
	// notBefore is the earliest start of the next batch.
	notBefore time.Time
	// contestedUntil is when the last sign of another writer stops counting.
	contestedUntil time.Time
	// losses counts the conflicts since the host last stood back.
	losses int
	// outage paces the batches while the store is unavailable.
	outage *retrier

	// writtenIndex and writtenAt describe the last successful write, and streak counts those since the last read.
	writtenIndex uint64
	writtenAt    time.Time
	streak       int
	// written is the entry of that write, if the next batch may use it instead of a read.
	written *Entry
}

// wait waits until the next batch may begin, and returns false if ctx ends first. It also returns the entry that the key
// probably has, or nil if the batch must read it.
func (p *pace) wait(ctx context.Context) (probable *Entry, ok bool) {
	p.mu.Lock()
	if time.Since(p.writtenAt) < p.round {
		probable = p.written
	}
	p.written = nil
	left := time.Until(p.notBefore)
	p.mu.Unlock()
	return probable, left <= 0 || sleep.For(ctx, left) == nil
}

// relevantFor returns how much longer the pace would affect a new caller.
func (p *pace) relevantFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(time.Until(p.notBefore), time.Until(p.contestedUntil))
}

// noteRound records that a batch has read the given index, and how long it took until its write was answered.
func (p *pace) noteRound(index uint64, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.round, p.streak = min(max(took, minRound), maxRound), 0
	if p.writtenIndex != 0 && p.writtenIndex != index {
		p.contestedUntil = time.Now().Add(contestRounds * p.round)
	}
}

// noteWritten records a successful write.
func (p *pace) noteWritten(e *Entry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writtenIndex, p.writtenAt, p.outage = e.ModifyIndex, time.Now(), nil
	p.streak++
	switch {
	case time.Now().After(p.contestedUntil):
		p.losses = 0
	case p.streak < maxStreak && e.Session == "": // The end of a session changes an entry, but not its index.
		// The callers of this batch often call again at once, and should not miss the next.
		p.written, p.notBefore = e, time.Now().Add(p.round/20)
	default:
		longest := 3 * p.stride()
		p.notBefore, p.losses = time.Now().Add(longest-rand.N(longest/2)), 0
	}
}

// noteFailure records a write that has had no effect, and will be repeated.
func (p *pace) noteFailure(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if CodeOf(err) == Conflict {
		p.losses++
		p.contestedUntil = time.Now().Add(contestRounds * p.round)
		p.notBefore = time.Now().Add(rand.N(p.stride() / 3))
		return
	}
	if p.outage == nil {
		p.outage = newRetrier()
	}
	p.notBefore = time.Now().Add(p.outage.next())
}

// stride is the unit of the pauses. It grows with the number of rivals, so that many hosts do not flood the key's
// owners. The caller holds p.mu.
func (p *pace) stride() time.Duration {
	return min(p.round*time.Duration(max(1, p.losses/usualLosses)), maxRound)
}
