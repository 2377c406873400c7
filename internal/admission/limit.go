package admission

import "time"

const (
	// minSlots is the lowest limit, no matter how slow operations are.
	minSlots = 8
	// Operations should take targetShare of their time, and the limit falls once they take more than maxShare. The
	// rest is for the queue, and for stalls. From timeoutShare on, an operation counts as timed out.
	targetShare, maxShare, timeoutShare = 1.0 / 4, 1.0 / 3, 7.0 / 8
	// maxSample is the most operations that a decision waits for.
	maxSample = 32
	// calmPeriod is how long a reduced limit lasts after the last sign of overload, beyond a few operations' latency.
	calmPeriod = 5 * time.Second
)

// limiter computes the concurrency limit. Operations that queue for a CPU, a disk or another member take a time that
// is proportional to their number, so the limiter scales the limit until they take targetShare of their time. If
// they are slow because owners are distant or down, a lower limit would not make any of them faster.
type limiter struct {
	extra    int // slots in addition to MaxConcurrent
	withheld int // slots currently withheld
	// changed is when the limit last changed, and expires is when it returns to its maximum.
	changed, expires time.Time

	// sum adds up the count operations that have ended since the last decision.
	sum   sample
	count int
	// base is the latency that operations have without queueing.
	base time.Duration
	// first is the sample that began the current series of reductions, or zero.
	first sample
}

// A sample describes an operation, or the mean of several.
type sample struct {
	took time.Duration
	// share is how much of its time the operation took.
	share float64
	// concurrency is how many operations were in progress when it began, with or without a slot.
	concurrency int
}

func (r *limiter) slots() int { return MaxConcurrent + r.extra - r.withheld }

// observe records an operation that ran from since to now, and decides once it has seen enough of them.
func (r *limiter) observe(since, now, deadline time.Time, concurrency int) {
	took, budget := now.Sub(since), deadline.Sub(since)
	if budget <= 0 || since.Before(r.changed) {
		return // It says nothing about the current limit.
	}
	share := min(float64(took)/float64(budget), 1)
	if r.withheld == 0 && share >= timeoutShare {
		return // Without another sign of overload, a timeout means that owners are down.
	}
	r.sum.took += took
	r.sum.share += share
	r.sum.concurrency += concurrency
	r.count++
	if r.count < max(minSlots, min(r.slots()/2, concurrency/2, maxSample)) {
		return
	}
	mean := sample{r.sum.took / time.Duration(r.count), r.sum.share / float64(r.count), r.sum.concurrency / r.count}
	r.sum, r.count = sample{}, 0
	r.setSlots(now, r.decide(now, mean))
}

// decide returns the limit that suits the operations of a sample.
func (r *limiter) decide(now time.Time, s sample) int {
	if r.base == 0 || s.took < r.base {
		r.base = max(s.took, 1)
	}
	slots := r.slots()
	used := float64(min(slots, s.concurrency))
	fitting := int(used * targetShare / max(s.share, 0.001))
	switch {
	case s.share <= targetShare:
		r.first = sample{}
		return max(slots, min(fitting+1, 2*slots))
	case !r.queued(s):
		r.first = sample{}
		return slots + slots/4
	}
	r.expires = now.Add(calmPeriod + 4*s.took)
	switch {
	case s.share <= maxShare:
		return slots + 1
	case r.first == sample{}:
		r.first = s
		if r.withheld > 0 {
			return max(fitting, slots*2/3) // This limit has worked so far, so the cause may be a stall.
		}
	case r.reducedInVain(s):
		slots = max(slots, r.first.concurrency)
		r.base, r.first = s.took, sample{}
		return slots
	}
	return max(fitting, slots/4) // One stall under a light load must leave room for the burst that follows it.
}

// queued reports whether slow operations may have been slowed down by each other.
func (r *limiter) queued(s sample) bool {
	crowded := s.concurrency > minSlots || r.withheld > 0
	return crowded && s.took > r.base+r.base/2
}

// reducedInVain reports whether the reductions so far have shown that the latency does not depend on the limit.
// Operations that time out do not show how long they would take.
func (r *limiter) reducedInVain(s sample) bool {
	if s.share >= timeoutShare {
		return false
	}
	unchanged := s.took > r.first.took*3/4 && s.took < r.first.took*4/3
	return r.slots() == minSlots || (unchanged && s.concurrency <= r.first.concurrency/3)
}

func (r *limiter) setSlots(now time.Time, slots int) {
	withheld := max(MaxConcurrent+r.extra-max(slots, minSlots), 0)
	if withheld != r.withheld {
		r.withheld, r.changed = withheld, now
	}
}

// expire ends a reduction that is no longer needed.
func (r *limiter) expire(now time.Time) {
	if r.withheld > 0 && now.After(r.expires) {
		r.first = sample{}
		r.setSlots(now, MaxConcurrent+r.extra)
	}
}
