package vote

import "slices"

// barrier waits for the votes that were open when it was created.
type barrier struct {
	prefix string
	upTo   uint64 // see Member.count
	left   int
	done   func()
}

// covers reports whether b waits for v. Without a prefix, that includes a vote that writes only at other members.
func (b *barrier) covers(v *vote) bool {
	return v.number <= b.upTo && (b.prefix == "" || v.writesUnder(b.prefix))
}

// Barrier calls done once the store shows the outcome of all votes that are open now and write a key under
// prefix. That may be before Barrier returns. done must not call the Member. cancel releases the barrier.
//
// ok is false if the Member is not in epoch by then. It may have dropped a committed vote, so the caller must
// not answer for that epoch.
func (m *Member) Barrier(epoch uint64, prefix string, done func(ok bool)) (cancel func()) {
	b := &barrier{prefix: prefix, upTo: m.count, done: m.inEpoch(epoch, done)}
	for _, v := range m.votes {
		if v.closed && !holds(ruleBarrierDurable) {
			continue
		}
		if b.covers(v) && holds(ruleBarrier) {
			b.left++
		}
	}
	if b.left == 0 {
		b.done()
		return func() {}
	}
	m.barriers = append(m.barriers, b)
	return func() { m.barriers = slices.DeleteFunc(m.barriers, func(other *barrier) bool { return other == b }) }
}

// Awaited reports whether a Barrier or a Suspend is waiting for a vote.
func (m *Member) Awaited() bool { return len(m.barriers) > 0 || len(m.draining) > 0 }

// Quiet reports whether a Barrier would pass at once, and with ok set.
func (m *Member) Quiet(epoch uint64, prefix string) (quiet bool) {
	cancel := m.Barrier(epoch, prefix, func(ok bool) { quiet = ok })
	cancel()
	return quiet
}

// inEpoch returns a function that tells done whether the Member is in epoch.
func (m *Member) inEpoch(epoch uint64, done func(ok bool)) func() {
	return func() { done(m.conf.Epoch == epoch || !holds(ruleBarrierEpoch)) }
}

// passBarriers notifies whatever waits for a vote whose closing has become durable.
func (m *Member) passBarriers(v *vote) {
	m.barriers = slices.DeleteFunc(m.barriers, func(b *barrier) bool {
		if b.covers(v) {
			b.left--
		}
		if b.left == 0 {
			b.done()
		}
		return b.left == 0
	})
	if len(m.votes) == 0 {
		for _, s := range m.draining {
			s.done()
		}
		m.draining = nil
	}
}

// suspension is a call of Suspend that waits for open votes.
type suspension struct{ done func() }

// Suspend calls done once this member has no open vote, and keeps it so until resume is called, once. That
// may be before Suspend returns. done must not call the Member, and ok is as for Barrier.
//
// The member stops starting votes at once. It keeps voting for other coordinators until it has no open vote,
// because a refusal would make them write a status, which waits for members that have already paused.
func (m *Member) Suspend(epoch uint64, done func(ok bool)) (resume func()) {
	s := &suspension{m.inEpoch(epoch, done)}
	if m.suspensions++; len(m.votes) == 0 || !holds(ruleSuspend) {
		s.done()
	} else {
		m.draining = append(m.draining, s)
	}
	return func() {
		m.draining = slices.DeleteFunc(m.draining, func(other *suspension) bool { return other == s })
		if m.suspensions--; m.suspensions == 0 {
			m.wake()
		}
	}
}

// suspended reports whether the member must refuse all votes.
func (m *Member) suspended() bool {
	return m.suspensions > 0 && len(m.votes) == 0 && holds(ruleSuspend)
}
