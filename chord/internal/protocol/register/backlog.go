package register

import "time"

// A read asks all owners if the first ones are late. When the members are short of CPU time, all replies are late,
// and asking again only adds to the load. This file tells the two cases apart by how such reads end.

// backlog estimates how much longer than a round trip even the quickest quorum takes to answer a read.
type backlog struct {
	delay    time.Duration
	measured time.Duration
}

// backlogMemory is how long the estimate lasts without a new measurement.
const backlogMemory = 2 * time.Second

// delayAt returns the estimate, or 0 if it is too old.
func (b backlog) delayAt(now time.Duration) time.Duration {
	if now-b.measured > backlogMemory {
		return 0
	}
	return b.delay
}

// observeBacklog updates the estimate from a read that has its answer. Only a read that has asked all owners for
// lack of replies counts. The others cannot tell a backlog from one slow owner.
func (l *latencies) observeBacklog(r *read) {
	if !r.askedAll || r.repeated-r.began < l.hedge() {
		return
	}
	asked, trip := r.began, l.pings.majority
	if r.awaited != 0 { // another owner was quicker, and may be any distance away
		asked, trip = r.repeated, l.pings.farthest
	}
	delay := min(max(l.now.Mono-asked-trip, 0), l.cfg.Attempt)
	usual := l.backlog.delayAt(l.now.Mono)
	l.backlog = backlog{delay: usual + (delay-usual)/8, measured: l.now.Mono}
}

// backlogTime returns how much longer a read waits because of the backlog. It leaves most of the caller's time for
// the next step.
func (l *latencies) backlogTime(r *read) time.Duration {
	wait := min(4*l.backlog.delayAt(l.now.Mono), l.cfg.Attempt)
	if r.expiry.index != 0 {
		wait = min(wait, (r.expiry.at-r.began)/4)
	}
	return wait
}
