// Package scheduler is the discrete-event kernel of the simulations. It provides simulated time in one
// goroutine, coroutines for blocking code, randomness from one seed, and a runner for many seeds.
package scheduler

import (
	"container/heap"
	"math/rand/v2"
	"time"
)

// Kernel runs events in order of simulated time. Events with the same time run in the order in which they
// were scheduled.
type Kernel struct {
	// Now is the time of the current event.
	Now time.Duration
	// Rand is the source of all randomness.
	Rand *rand.Rand

	events  events
	number  int
	current *Routine
}

type event struct {
	at     time.Duration
	number int
	do     func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].number < e[j].number
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	old := *e
	last := old[len(old)-1]
	*e = old[:len(old)-1]
	return last
}

// After schedules do to run once d has passed.
func (k *Kernel) After(d time.Duration, do func()) {
	k.number++
	heap.Push(&k.events, event{k.Now + d, k.number, do})
}

// Step runs the next event. It returns false if no event is due by limit.
func (k *Kernel) Step(limit time.Duration) bool {
	if len(k.events) == 0 || k.events[0].at > limit {
		return false
	}
	e := heap.Pop(&k.events).(event)
	k.Now = e.at
	e.do()
	return true
}

// Between returns a random duration in [lo, hi).
func (k *Kernel) Between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(k.Rand.Int64N(int64(hi-lo)))
}

// Chance returns true with probability p.
func (k *Kernel) Chance(p float64) bool { return k.Rand.Float64() < p }
