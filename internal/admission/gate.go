// Package admission keeps too many callers from undoing each other's work.
//
// Where all begin at once, each takes as long as all together, and most run out of time half way:
// the work is done, and nobody knows with what outcome. So a few work at a time, the others wait in
// line, and whoever would wait too long is told so before anything has begun.
package admission

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// Places is how many work at a time, and MaxWaiting how many wait for that.
	Places     = 256
	MaxWaiting = 8192
	// lease is for how long a place is kept while all are taken. Who needs longer most likely waits
	// for owners that are down, or for a transaction. It goes on, and callers of other keys get by.
	lease = 500 * time.Millisecond
	// leaseLook is how often that is looked at.
	leaseLook = lease / 5
)

// A Gate lets callers in. The zero value is ready for use.
type Gate struct {
	mu      sync.Mutex
	working list.List     // of *Pass, the oldest first
	waiting list.List     // the same
	usual   time.Duration // for which a place is kept
	looking bool          // for leases that are over
}

// A Pass is a caller's stay at a gate.
type Pass struct {
	gate  *Gate
	place *list.Element // nil while it has none
	since time.Time     // it has a place
	// latest is when half of its time is over, and it is let in no more; zero for never.
	latest time.Time
	turn   chan bool // says whether it was let in
}

// Enter waits for a place, which the caller must leave. It fails with NotReady: at once if the
// line is full, or if the call would likely take more than a third of the time that ctx leaves.
func (g *Gate) Enter(ctx context.Context, key string) (*Pass, error) {
	p, now := &Pass{gate: g}, time.Now()
	g.mu.Lock()
	if g.working.Len() < Places {
		g.letIn(p, now)
		g.mu.Unlock()
		return p, nil
	}
	deadline, ends := ctx.Deadline()
	likely := g.usual * time.Duration(Places+g.waiting.Len()) / Places
	if g.waiting.Len() >= MaxWaiting || ends && likely > deadline.Sub(now)/3 {
		g.mu.Unlock()
		return nil, refusal(ctx, key)
	}
	if ends {
		p.latest = now.Add(deadline.Sub(now) / 2)
	}
	p.turn = make(chan bool, 1)
	inLine := g.waiting.PushBack(p)
	g.mu.Unlock()

	select {
	case in := <-p.turn:
		if in {
			return p, nil
		}
	case <-ctx.Done():
		g.mu.Lock()
		g.waiting.Remove(inLine)
		g.mu.Unlock()
		p.Leave() // its turn may just have come
	}
	return nil, refusal(ctx, key)
}

func refusal(ctx context.Context, key string) error {
	return backend.Because(ctx, &backend.Error{Code: backend.NotReady, Key: key, Message: "too many operations wait, and this one was not begun; try again"})
}

// Leave gives the place to the next one.
func (p *Pass) Leave() {
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	if p.place != nil {
		p.gate.handOn(p, time.Now())
	}
}

func (g *Gate) letIn(p *Pass, now time.Time) {
	p.place, p.since = g.working.PushBack(p), now
	g.lookLater()
}

func (g *Gate) handOn(p *Pass, now time.Time) {
	g.working.Remove(p.place)
	p.place = nil
	g.usual += (min(now.Sub(p.since), lease) - g.usual) / Places
	for g.working.Len() < Places && g.waiting.Len() > 0 {
		next := g.waiting.Remove(g.waiting.Front()).(*Pass)
		in := next.latest.IsZero() || now.Before(next.latest)
		if in {
			g.letIn(next, now)
		}
		next.turn <- in
	}
}

// lookLater has leases ended, for as long as all places are taken.
func (g *Gate) lookLater() {
	if !g.looking && g.working.Len() == Places {
		g.looking = true
		time.AfterFunc(leaseLook, g.endLeases)
	}
}

func (g *Gate) endLeases() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for now := time.Now(); g.working.Len() > 0; {
		oldest := g.working.Front().Value.(*Pass)
		if now.Sub(oldest.since) < lease {
			break
		}
		g.handOn(oldest, now)
	}
	g.looking = false
	g.lookLater()
}
