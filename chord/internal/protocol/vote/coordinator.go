package vote

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file collects the members' votes on a bundle that this member has sent, and decides the outcome.

// minGrace is how long the coordinator waits at least for the remaining members once a majority has replied.
// Waiting is cheaper than a status.
const minGrace = 10 * time.Millisecond

// tally is the coordinator's state of a vote.
type tally struct {
	requests []*Request
	after    [][]register.Value // for each request
	whole    *Bundle            // with the claims of all members
	// refused includes the members that were never sent the bundle.
	voted, refused []ring.Node
	// graceEnd is when the coordinator stops waiting for the remaining members. It is 0 until a majority has
	// replied.
	graceEnd time.Duration
}

// majorityUsable reports whether a majority of members is believed to respond.
func (m *Member) majorityUsable(members []ring.Node) bool {
	usable := 0
	for _, member := range members {
		if member == m.self || m.usable(member) {
			usable++
		}
	}
	return usable >= ring.Majority(len(members))
}

func (m *Member) usable(member ring.Node) bool {
	_, usable := m.env.Peer(member)
	return usable
}

// solicit sends a bundle to the other members. One that seems to be down is left out, so that the status need
// not be kept until it returns. body is this member's own MsgVote.
func (m *Member) solicit(v *vote, body []byte) {
	for _, member := range v.Members {
		if member == m.self {
			continue
		}
		if v.Scope != nil {
			body = AppendMessage(nil, &Message{Kind: MsgVote, Epoch: v.epoch, Ballot: v.ballot, Bundle: v.tally.whole.partFor(member)})
		}
		if v.isAbsent(member) || v.Scope == nil && !m.usable(member) || !m.env.Send(member, body) {
			v.tally.refused = append(v.tally.refused, member)
		}
	}
	m.decide(v)
}

// awaits reports whether the coordinator of v is waiting for the reply of a member.
func (v *vote) awaits(member ring.Node) bool {
	return v != nil && v.tally != nil && slices.Contains(v.Members, member) &&
		!slices.Contains(v.tally.voted, member) && !slices.Contains(v.tally.refused, member)
}

func (m *Member) onVoted(from ring.Node, ballot register.Ballot) {
	if v := m.find(ballot); v.awaits(from) {
		v.tally.voted = append(v.tally.voted, from)
		m.decide(v)
	}
}

func (m *Member) onRefused(from ring.Node, msg *Message) {
	m.peerTime = max(m.peerTime, msg.Time)
	if m.peerForgot.Less(msg.Forgot) {
		m.peerForgot = msg.Forgot
	}
	if v := m.find(msg.Ballot); v.awaits(from) {
		v.tally.refused = append(v.tally.refused, from)
		m.decide(v)
	} else if c := m.cleanups[msg.Ballot]; c != nil && slices.Contains(c.pending, from) {
		if c.vote != nil && c.committed {
			m.repair(c.vote, from)
		}
		m.onClosed(from, msg.Ballot)
	}
}

// decide acts on the replies so far.
func (m *Member) decide(v *vote) {
	t := v.tally
	voted, refused := v.setOf(t.voted...), v.setOf(t.refused...)
	won := v.isQuorum(voted)
	switch {
	case m.forced():
	case len(t.voted) == len(v.Members), won && !holds(ruleUnanimous):
		m.recordOpenTime(v)
		m.conclude(v, true)
	case !v.isQuorum(^refused), len(t.refused) > 0 && !holds(ruleNoMajority):
		m.conclude(v, false)
	case v.hasStatus, !v.isQuorum(voted | refused):
	case won && len(t.refused) > 0:
		m.propose(v, true) // the vote cannot be unanimous anymore
	case won:
		if !m.worthWaiting(v) {
			m.propose(v, true)
		}
	case !m.expectsTieBreaker(v):
		m.propose(v, false)
	}
}

// expectsTieBreaker reports whether to wait for another reply to a vote on which a majority is split. A slow member
// is not worth that, unless the status would need it too: an abort and a second vote release the keys sooner.
func (m *Member) expectsTieBreaker(v *vote) bool {
	isDown := func(member ring.Node) bool { return member != m.self && !m.usable(member) }
	replied := slices.DeleteFunc(slices.Concat(v.tally.voted, v.tally.refused), isDown)
	canAbort := v.isQuorum(v.setOf(replied...))
	return slices.ContainsFunc(v.Members, func(member ring.Node) bool {
		isLate := member != m.self && m.env.Slow(member) && canAbort
		return v.awaits(member) && !isDown(member) && !isLate
	})
}

// worthWaiting reports whether the remaining members are expected to vote before a status could be chosen,
// which takes about as long as the majority took. If so, onDue is called when that time is up.
func (m *Member) worthWaiting(v *vote) bool {
	t, now := v.tally, m.now()
	if t.graceEnd == 0 {
		t.graceEnd = now + max(now-v.opened, minGrace)
	}
	for _, member := range v.Members {
		if !v.awaits(member) || member == m.self {
			continue
		}
		if roundTrip, usable := m.env.Peer(member); !usable || m.env.Slow(member) || v.opened+roundTrip > t.graceEnd {
			return false
		}
	}
	v.due = m.wakeAt(t.graceEnd)
	return now < t.graceEnd
}

// conclude closes this member's vote with an outcome that it has established, and has the others close theirs.
func (m *Member) conclude(v *vote, committed bool) {
	others := slices.DeleteFunc(v.solicited(), func(member ring.Node) bool {
		return member == m.self || v.tally != nil && slices.Contains(v.tally.refused, member)
	})
	msg := Message{Kind: MsgClose, Ballot: v.ballot, Committed: committed}
	var synced func()
	if v.hasStatus {
		msg.Key = v.anchor()
		m.startCleanup(&cleanup{ballot: v.ballot, vote: v, committed: committed, pending: append(slices.Clone(others), m.self)})
		synced = func() { m.onClosed(m.self, v.ballot) }
	}
	// The others are told first, so that they have closed the vote before the next one on its keys arrives.
	for _, member := range others {
		m.send(member, msg)
	}
	if v.tally != nil && committed {
		m.repair(v, v.tally.refused...)
	}
	m.close(v, committed, synced)
}

// repair sends a committed bundle to members that have not voted.
func (m *Member) repair(v *vote, members ...ring.Node) {
	whole := v.Bundle
	if v.tally != nil {
		whole = v.tally.whole
	} else if v.Scope != nil {
		return // this member has only its own part
	}
	for _, member := range members {
		if part := whole.partFor(member); part.writesUnder("") {
			m.env.Send(member, AppendMessage(nil, &Message{Kind: MsgRepair, Epoch: v.epoch, Ballot: v.ballot, Bundle: part}))
		}
	}
}

// answer reports the outcome of a vote to its callers.
func (m *Member) answer(v *vote, committed bool) {
	t, n := v.tally, uint64(len(v.tally.requests))
	if committed && n > 1 {
		m.stats.Shared += n
	}
	switch {
	case !committed:
		m.stats.Aborted += n
		t.end(register.Held)
	case len(t.voted) == len(v.Members):
		m.stats.Unanimous += n
		t.end(register.Done)
	default:
		m.stats.ByStatus += n
		t.end(register.Done)
	}
}

func (t *tally) end(outcome register.Outcome) {
	for i, r := range t.requests {
		var after []register.Value
		if outcome == register.Done {
			after = t.after[i]
		}
		r.end(outcome, after)
	}
}
