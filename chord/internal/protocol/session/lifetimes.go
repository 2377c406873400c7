package session

import (
	"container/heap"
	"iter"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Lifetimes tracks how long a node has observed each expiring register unchanged. Ages and Continue carry
// that across a restart. It is not safe for concurrent use.
type Lifetimes struct {
	step     time.Duration
	capacity int
	known    map[string]*lifetime
	// long counts the known registers whose lifetime exceeds Horizon.
	long int
	// failed holds the registers whose last expiry attempt failed, and queue holds the others.
	queue, failed queue
}

// Horizon is the longest part of a key's lifetime that a node measures by itself. A Timeline measures what comes before.
const Horizon = time.Hour

// longShare divides the capacity to give the share of the keys that live beyond Horizon.
const longShare = 5

// maxBackoff is the maximum number of times that the retry delay is doubled.
const maxBackoff = 5

// The holder of a live session with a TTL below shortTTL wants a quick failover. Such a session can run out before
// gossip has noticed that its first owner died with the holder, so its step is at most 1/shortSteps of the TTL.
const (
	shortTTL   = 10 * time.Second
	shortSteps = 32
)

// lifetime tracks one expiring register.
type lifetime struct {
	key   string
	index uint64
	// since is when index was first observed, and ttl is the register's lifetime.
	since, ttl time.Duration
	// step is the time between the turns of two owners.
	step time.Duration
	// at is the time of the next check, and heapIndex is the position in the queue.
	at        time.Duration
	heapIndex int
	// failed counts the failed attempts since the index last changed.
	failed int
}

// Due is a register whose lifetime has passed.
type Due struct {
	Key string
	// Index is the modify index that was observed throughout the lifetime.
	Index uint64
}

// NewLifetimes returns an empty Lifetimes. Each owner of a key waits one step longer than the previous
// owner before it expires the key, and step is also the time between two attempts. Sessions with a TTL below ten
// seconds get a shorter step. At most capacity registers are tracked. Any others are tracked once there is
// space and they are observed again.
func NewLifetimes(step time.Duration, capacity int) *Lifetimes {
	return &Lifetimes{step: step, capacity: capacity, known: map[string]*lifetime{}}
}

// Len returns the number of tracked registers.
func (l *Lifetimes) Len() int { return len(l.known) }

// HasRoomFor reports whether a key with the given lifetime and age should be observed. Those that live beyond Horizon get
// only a share of the capacity until they are due, because a Timeline can tell their age later too.
func (l *Lifetimes) HasRoomFor(key string, lifetime, age time.Duration) bool {
	return lifetime <= Horizon || age >= lifetime || l.long < l.capacity/longShare || l.known[key] != nil
}

// setTTL sets the lifetime of k, which is 0 for one that is being forgotten.
func (l *Lifetimes) setTTL(k *lifetime, ttl time.Duration) {
	if k.ttl > Horizon {
		l.long--
	}
	if k.ttl = ttl; ttl > Horizon {
		l.long++
	}
}

// Observe records this node's copy of a register, which may be out of date. now must come from a local
// monotonic clock, and is compared only with other readings of that clock.
func (l *Lifetimes) Observe(now time.Duration, key string, v *register.Value) {
	k := l.known[key]
	switch {
	case !v.Live || v.Expires <= 0:
		if k != nil {
			l.forget(k)
		}
		return
	case k == nil && len(l.known) >= l.capacity:
		return
	case k == nil:
		k = &lifetime{key: key}
		l.known[key] = k
		heap.Push(&l.queue, k)
	case k.index >= v.Index():
		return
	}
	l.setFailures(k, 0)
	if k.index == 0 || holds(ruleSameIndex) {
		k.since = now
	}
	if !holds(ruleOwnClock) {
		k.since = time.Duration(v.Index()) * time.Microsecond
	}
	l.setTTL(k, v.Expires)
	k.index, k.step = v.Index(), l.stepOf(key, v)
	k.at = k.deadline()
	heap.Fix(&l.queue, k.heapIndex)
}

// Ages yields each tracked register, and for how long it has been observed with its index.
func (l *Lifetimes) Ages(now time.Duration) iter.Seq2[Due, time.Duration] {
	return func(yield func(Due, time.Duration) bool) {
		for _, k := range l.known {
			if !yield(Due{k.key, k.index}, now-k.since) {
				return
			}
		}
	}
}

// Continue raises the age of each tracked register to one that is known otherwise, such as the one that Ages has reported
// for the same index before a restart. age returns that, or 0.
func (l *Lifetimes) Continue(now time.Duration, age func(key string, index uint64) time.Duration) {
	for _, k := range l.known {
		l.backdate(k, now-age(k.key, k.index))
	}
}

// Backdate raises the age of a register, if it is tracked with the given index.
func (l *Lifetimes) Backdate(now time.Duration, key string, index uint64, age time.Duration) {
	if k := l.known[key]; k != nil && k.index == index {
		l.backdate(k, now-age)
	}
}

func (l *Lifetimes) backdate(k *lifetime, since time.Duration) {
	if since < k.since {
		k.since = since
		k.at = k.deadline()
		heap.Fix(l.queueOf(k), k.heapIndex)
	}
}

// Forget stops tracking a register.
func (l *Lifetimes) Forget(key string) {
	if k := l.known[key]; k != nil {
		l.forget(k)
	}
}

// stepOf returns the step of a register.
func (l *Lifetimes) stepOf(key string, v *register.Value) time.Duration {
	if _, isSession := register.ParseSessionKey(key); !isSession || v.Expires >= shortTTL {
		return l.step
	}
	if s, err := register.SessionOf(v); err != nil || s.State != register.SessionLive {
		return l.step // The end of a lock delay is no reason for all owners to sweep.
	}
	return min(l.step, v.Expires/shortSteps)
}

// queueOf returns the queue that k is in.
func (l *Lifetimes) queueOf(k *lifetime) *queue {
	if k.failed > 0 {
		return &l.failed
	}
	return &l.queue
}

// setFailures sets the failure count of k and moves it to the matching queue.
func (l *Lifetimes) setFailures(k *lifetime, failed int) {
	heap.Remove(l.queueOf(k), k.heapIndex)
	k.failed = failed
	heap.Push(l.queueOf(k), k)
}

// Failed records a failed attempt to expire key. Until the register is observed to change, DueRetries returns it
// with exponential backoff.
func (l *Lifetimes) Failed(now time.Duration, key string) {
	if k := l.known[key]; k != nil {
		k.at = now + l.retryDelay(k, k.failed+1)
		l.setFailures(k, k.failed+1)
	}
}

// retryDelay returns the time until the next attempt. It is only half a step after the first failure, whose
// most likely cause is a busy node.
func (l *Lifetimes) retryDelay(k *lifetime, failed int) time.Duration {
	if failed == 0 {
		return l.step
	}
	return k.step / 2 << min(failed-1, maxBackoff)
}

// deadline returns the end of the lifetime, with a margin for clocks that run at different rates.
func (k *lifetime) deadline() time.Duration {
	if !holds(ruleSlack) {
		return k.since + k.ttl
	}
	measured := k.ttl
	if _, isSession := register.ParseSessionKey(k.key); !isSession {
		measured = min(measured, Horizon)
	}
	return k.since + k.ttl + measured/64
}

func (l *Lifetimes) forget(k *lifetime) {
	l.setTTL(k, 0)
	delete(l.known, k.key)
	heap.Remove(l.queueOf(k), k.heapIndex)
}

// Due returns the registers whose lifetimes have passed, longest overdue first, and examines at most limit
// of them. rank returns this node's zero-based position among the owners of a key that appear to be up. If
// it is negative, this node is not one of them, and the register is no longer tracked. A returned register
// becomes due again one step later, unless it is observed to change or is passed to Failed.
func (l *Lifetimes) Due(now time.Duration, limit int, rank func(key string) int) []Due {
	return l.due(&l.queue, now, limit, rank)
}

// DueRetries is like Due, for the registers that were passed to Failed. They have a separate queue so that they
// do not delay the others.
func (l *Lifetimes) DueRetries(now time.Duration, limit int, rank func(key string) int) []Due {
	return l.due(&l.failed, now, limit, rank)
}

// Next returns the earliest time at which Due or DueRetries may return a register, or false if none is tracked.
func (l *Lifetimes) Next() (at time.Duration, ok bool) {
	for _, q := range []queue{l.queue, l.failed} {
		if len(q) > 0 && (!ok || q[0].at < at) {
			at, ok = q[0].at, true
		}
	}
	return at, ok
}

func (l *Lifetimes) due(q *queue, now time.Duration, limit int, rank func(key string) int) []Due {
	var due []Due
	for range limit {
		if len(*q) == 0 || (*q)[0].at > now {
			break
		}
		k := (*q)[0]
		n := rank(k.key)
		if n < 0 {
			l.forget(k)
			continue
		}
		// In a backlog, a later owner first takes the registers whose turn came earlier. Otherwise all owners would
		// work on the same ones.
		turn := k.deadline() + time.Duration(n)*k.step
		k.at = max(k.at, turn)
		if heap.Fix(q, 0); turn <= now && k.heapIndex == 0 {
			due = append(due, Due{k.key, k.index})
			k.at = now + l.retryDelay(k, k.failed)
		}
		heap.Fix(q, k.heapIndex)
	}
	return due
}

// queue is a heap ordered by the time of the next check.
type queue []*lifetime

func (q queue) Len() int           { return len(q) }
func (q queue) Less(i, j int) bool { return q[i].at < q[j].at }
func (q queue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].heapIndex, q[j].heapIndex = i, j
}
func (q *queue) Push(x any) {
	k := x.(*lifetime)
	k.heapIndex = len(*q)
	*q = append(*q, k)
}
func (q *queue) Pop() any {
	old := *q
	k := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	return k
}
