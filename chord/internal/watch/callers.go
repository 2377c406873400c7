package watch

import "time"

// The index of a key is the stamp of its last change, and the stamps of one key only grow. The index of a prefix
// is the highest stamp under it, but the stamps of different keys are not ordered: a write can be chosen after
// one with a higher stamp. Such a late change leaves the index as it is, and so does a deletion once its
// tombstone has been collected. A caller that is waiting is woken by the change itself. A caller that arrives
// with the current index, however, may have listed the prefix before such a change or after it.
//
// A target therefore counts the callers that have left since its last change. They are up to date, because they
// list after they leave. If more callers arrive than have left, one of them got its index earlier or elsewhere,
// and all are woken: callers are anonymous, so the target cannot tell which one it is.
//
// The count is deceived if one caller leaves for good and another arrives in its place. A periodic wakeup bounds
// how long that caller waits.

const (
	// returnWindow is how long a caller is expected back after Watch has returned an index, and retryWindow how
	// long after its context has ended.
	returnWindow = targetLinger
	retryWindow  = time.Second
	// unexpectedDelay is how long after an unexpected arrival the callers are woken, so that one wakeup serves all
	// that arrive together. Such wakeups are at least unexpectedInterval apart.
	unexpectedDelay    = 50 * time.Millisecond
	unexpectedInterval = time.Second
	// maxWakePeriod is the period of the periodic wakeup. After a late change, the period starts at minWakePeriod
	// and doubles.
	minWakePeriod = 10 * time.Second
	maxWakePeriod = 5 * time.Minute
)

// callers decides when to wake the callers of a prefix although the node has seen no further change.
type callers struct {
	returning, retrying expected
	// period is the current period of the periodic wakeup.
	period time.Duration
	// wakeAt is the time of the next wakeup, or zero. wokenAt is the time of the last one.
	wakeAt, wokenAt time.Time
}

// changed records a change under the prefix, after which no absent caller is up to date.
func (c *callers) changed(late bool) {
	*c = callers{period: maxWakePeriod, wokenAt: c.wokenAt}
	if late {
		c.period = minWakePeriod
	}
}

// arrive records that a caller begins to wait with the current index. It reports whether wakeAt has changed.
func (c *callers) arrive(now time.Time) bool {
	delay := c.period
	if !c.retrying.take(now) && !c.returning.take(now) {
		delay = max(unexpectedDelay, c.wokenAt.Add(unexpectedInterval).Sub(now))
	}
	if at := now.Add(delay); c.wakeAt.IsZero() || at.Before(c.wakeAt) {
		c.wakeAt = at
		return true
	}
	return false
}

// wake reports whether the wakeup is due, and if so records it.
func (c *callers) wake(now time.Time) bool {
	if c.wakeAt.IsZero() || now.Before(c.wakeAt) {
		return false
	}
	c.wakeAt, c.wokenAt, c.period = time.Time{}, now, min(2*c.period, maxWakePeriod)
	c.retrying = nil // these callers are between two attempts, and miss the wakeup
	return true
}

// expected holds the time until which each absent caller is expected back, in ascending order.
type expected []time.Time

func (e *expected) add(now time.Time, window time.Duration) {
	if e.expire(now); len(*e) < maxWatches {
		*e = append(*e, now.Add(window))
	}
}

// take removes the caller that left last, so that those that never return expire. It reports whether there was
// one.
func (e *expected) take(now time.Time) bool {
	if e.expire(now); len(*e) == 0 {
		return false
	}
	*e = (*e)[:len(*e)-1]
	return true
}

func (e *expected) expire(now time.Time) {
	for len(*e) > 0 && now.After((*e)[0]) {
		*e = (*e)[1:]
	}
}

// isAmbiguous reports whether the index of x can stand for more than one state. A prefix with index 1 is empty.
func (x *target) isAmbiguous() bool { return x.prefix && x.index > 1 }

// scheduleWakeup sets the timer of x to the wakeup that its callers need. The caller must hold w.mu.
func (w *Watcher) scheduleWakeup(x *target) {
	d := time.Until(x.callers.wakeAt)
	if x.timer != nil {
		x.timer.Reset(d)
		return
	}
	x.timer = time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if x.callers.wake(time.Now()) {
			x.wakeups++
			x.notify()
		}
	})
}

// stopTimer stops the timer of a target that is no longer needed.
func (x *target) stopTimer() {
	if x.timer != nil {
		x.timer.Stop()
	}
}
