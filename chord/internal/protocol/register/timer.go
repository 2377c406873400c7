package register

import (
	"math"
	"time"
)

// timer is one entry in a shard's timer heap. It knows its own position, so stopping it costs O(log n) and
// leaves no stale entry.
type timer struct {
	at    time.Duration
	fire  func()
	index int // 1-based index in the heap; 0 when not set
}

// timers is a binary heap ordered by time. Timers with equal times fire in an unspecified but deterministic
// order.
type timers []*timer

// set starts or reschedules t.
func (h *timers) set(t *timer, at time.Duration, fire func()) {
	h.stop(t)
	if at < 0 { // the deadline overflowed
		at = math.MaxInt64
	}
	t.at, t.fire = at, fire
	*h = append(*h, t)
	t.index = len(*h)
	h.up(t.index - 1)
}

// shorten reschedules t if at is earlier than its current deadline.
func (h *timers) shorten(t *timer, at time.Duration, fire func()) {
	if at < t.at {
		h.set(t, at, fire)
	}
}

// stop cancels t. It does nothing if t is not set.
func (h *timers) stop(t *timer) {
	if t.index == 0 {
		return
	}
	i, last := t.index-1, len(*h)-1
	h.swap(i, last)
	(*h)[last] = nil
	*h = (*h)[:last]
	t.index = 0
	t.fire = nil
	if i < last {
		h.up(i)
		h.down(i)
	}
}

// pop removes the next timer that is due and returns its function, or nil if none is due.
func (h *timers) pop(now time.Duration) func() {
	if len(*h) == 0 || (*h)[0].at > now {
		return nil
	}
	t := (*h)[0]
	fire := t.fire
	h.stop(t)
	return fire
}

func (h timers) swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i+1, j+1
}

func (h timers) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if h[parent].at <= h[i].at {
			return
		}
		h.swap(i, parent)
		i = parent
	}
}

func (h timers) down(i int) {
	for {
		child := 2*i + 1
		if child >= len(h) {
			return
		}
		if child+1 < len(h) && h[child+1].at < h[child].at {
			child++
		}
		if h[i].at <= h[child].at {
			return
		}
		h.swap(i, child)
		i = child
	}
}
