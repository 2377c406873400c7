package admission

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// MaxConcurrent is the maximum number of concurrent operations, and MaxWaiting is the maximum queue length.
	MaxConcurrent = 256
	MaxWaiting    = 8192
	// slotLease is how long an operation keeps its slot while all slots are taken. One that needs longer is
	// most likely waiting for owners that are down, or for a transaction. It continues without a slot, so
	// that operations on other keys can proceed.
	slotLease = 500 * time.Millisecond
	// adjustInterval is how often the gate expires leases and a reduced limit.
	adjustInterval = slotLease / 5
	// unmonitored is the number of operations that may run without starting the adjustment timer.
	unmonitored = 4
	// minMeanWindow is the minimum number of operations over which meanHold is averaged.
	minMeanWindow = 32
	// assumedTimeout decides how long an operation without a deadline is queued. Its caller probably gives up
	// at some point too.
	assumedTimeout = 8 * time.Second
)

// A Gate admits operations. The zero value is ready for use.
type Gate struct {
	mu       sync.Mutex
	running  list.List     // of *Pass, oldest first
	waiting  list.List     // of *Pass, oldest first
	active   int           // admitted operations that have not left, with or without a slot
	meanHold time.Duration // moving average of how long a slot is held
	limiter  limiter
	timerSet bool
}

// WideMaxConcurrent is the maximum number of concurrent operations at a wide gate.
const WideMaxConcurrent = 2 * MaxConcurrent

// NewWideGate returns a gate to place in front of another gate. Its higher limit keeps the second gate full even
// while operations are in transit between the two.
func NewWideGate() *Gate { return &Gate{limiter: limiter{extra: WideMaxConcurrent - MaxConcurrent}} }

// A Pass represents one operation at a gate.
type Pass struct {
	gate  *Gate
	slot  *list.Element // nil while the operation holds no slot
	since time.Time     // when the operation was admitted
	// concurrency is Gate.active as of the admission, and 0 before that and after Leave.
	concurrency int
	// deadline is the operation's deadline, or zero if the limiter ignores the operation.
	deadline time.Time
	// admitBy is when a third of the operation's time is used up, after which it is no longer admitted.
	admitBy  time.Time
	admitted chan bool // receives whether the operation was admitted
}

// Enter waits for a slot, which the caller must release with Leave. It returns a NotReady error if the
// operation is not admitted. That happens immediately if the queue is full, or if the operation would
// probably take more than a quarter of ctx's remaining time.
func (g *Gate) Enter(ctx context.Context, key string) (*Pass, error) {
	p, now := &Pass{gate: g}, time.Now()
	deadline, hasDeadline := ctx.Deadline()
	if p.deadline = deadline; !hasDeadline {
		deadline = now.Add(assumedTimeout)
	}
	g.mu.Lock()
	slots := g.limiter.slots()
	if g.running.Len() < slots {
		g.admit(p, now)
		g.mu.Unlock()
		return p, nil
	}
	estimate := g.meanHold * time.Duration(slots+g.waiting.Len()) / time.Duration(slots)
	if g.waiting.Len() >= MaxWaiting || estimate > deadline.Sub(now)/4 {
		g.mu.Unlock()
		return nil, overloadError(ctx, key)
	}
	p.admitBy = now.Add(deadline.Sub(now) / 3)
	p.admitted = make(chan bool, 1)
	queued := g.waiting.PushBack(p)
	g.mu.Unlock()

	select {
	case in := <-p.admitted:
		if in {
			return p, nil
		}
	case <-ctx.Done():
		g.mu.Lock()
		g.waiting.Remove(queued)
		g.mu.Unlock()
		p.Leave() // it may just have been admitted
	}
	return nil, overloadError(ctx, key)
}

func overloadError(ctx context.Context, key string) error {
	return backend.WithContextError(ctx, &backend.Error{Code: backend.NotReady, Key: key, Message: "overloaded: too many operations are queued, and this one was not started; try again"})
}

// IgnoreLatency is for an operation that waits for its own keys. That is no sign of overload, and must not lower the
// limit for other keys.
func (p *Pass) IgnoreLatency() {
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	p.deadline = time.Time{}
}

// Leave releases the slot to the next waiting operation.
func (p *Pass) Leave() {
	g, now := p.gate, time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.concurrency == 0 {
		return
	}
	if !p.deadline.IsZero() {
		g.limiter.observe(p.since, now, p.deadline, p.concurrency)
	}
	g.active--
	p.concurrency = 0
	if p.slot != nil {
		g.release(p, now)
	}
}

func (g *Gate) admit(p *Pass, now time.Time) {
	g.active++
	p.slot, p.since, p.concurrency = g.running.PushBack(p), now, g.active
	g.scheduleAdjust()
}

func (g *Gate) release(p *Pass, now time.Time) {
	g.running.Remove(p.slot)
	p.slot = nil
	g.meanHold += (min(now.Sub(p.since), slotLease) - g.meanHold) / time.Duration(max(g.limiter.slots(), minMeanWindow))
	g.admitWaiting(now)
}

// admitWaiting assigns the free slots to waiting operations.
func (g *Gate) admitWaiting(now time.Time) {
	for g.running.Len() < g.limiter.slots() && g.waiting.Len() > 0 {
		next := g.waiting.Remove(g.waiting.Front()).(*Pass)
		in := now.Before(next.admitBy)
		if in {
			g.admit(next, now)
		}
		next.admitted <- in
	}
}

// scheduleAdjust keeps the timer running while more than a few operations are active or the limit is
// reduced.
func (g *Gate) scheduleAdjust() {
	if !g.timerSet && (g.running.Len() > unmonitored || g.limiter.withheld > 0) {
		g.timerSet = true
		time.AfterFunc(adjustInterval, g.adjust)
	}
}

func (g *Gate) adjust() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.limiter.expire(now)
	g.admitWaiting(now)
	if g.running.Len() >= g.limiter.slots() {
		g.expireLeases(now)
	}
	g.timerSet = false
	g.scheduleAdjust()
}

func (g *Gate) expireLeases(now time.Time) {
	for g.running.Len() > 0 {
		oldest := g.running.Front().Value.(*Pass)
		if now.Sub(oldest.since) < slotLease {
			break
		}
		if g.limiter.withheld > 0 && !oldest.deadline.IsZero() && oldest.deadline.Sub(now) < 2*slotLease {
			break // Under overload, its successor would only time out with it.
		}
		g.release(oldest, now)
	}
}
