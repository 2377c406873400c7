package vote

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds what every member does with a bundle: it votes or refuses, and later closes its vote.

// streamGap is the longest time between the votes of a stream. There, a close can share its sync with the next vote.
// A lone vote is closed at once, because its caller may list or read the keys next.
const streamGap = 50 * time.Millisecond

func (m *Member) onVote(from ring.Node, msg *Message, body []byte) {
	if m.votes[msg.Ballot] != nil || msg.Ballot.Node != from {
		return
	}
	refusal := Message{Kind: MsgRefused, Ballot: msg.Ballot}
	sameRing := msg.Epoch == m.conf.Epoch && m.voters != nil && m.keepsVotes(msg.Bundle.layout(), msg.Bundle.Members) || !holds(ruleEpoch)
	if !sameRing || m.suspended() || !m.hasCapacity(len(body)) {
		m.send(from, refusal)
		return
	}
	keys := msg.Bundle.keys()
	shards, preempted := m.lockBundle(msg, keys, &refusal)
	if !m.check(msg, shards, nil, &refusal) || preempted {
		m.env.Unlock(Write{}, nil)
		m.send(from, refusal)
		return
	}
	v := m.open(msg, keys, shards, len(body))
	m.env.Unlock(Write{Ballot: v.ballot, Vote: body}, func() { m.send(from, Message{Kind: MsgVoted, Ballot: v.ballot}) })
}

// lockBundle locks the shards of a bundle's keys. With a scope, it also reports whether this member has promised
// not to vote, and then adds the bound to refusal. Without one, check finds that promise at a written key.
func (m *Member) lockBundle(msg *Message, keys []string, refusal *Message) (shards []*register.Shard, preempted bool) {
	if msg.Bundle.Scope == nil {
		return m.env.Lock(keys), false
	}
	key := promiseKey(msg.Ballot)
	shards = m.env.Lock(append(keys, key))
	if s := shards[len(keys)]; s.Preempted(key, msg.Ballot) {
		refusal.Time, preempted = max(s.Clock(), s.Bound()), true
	}
	return shards[:len(keys)], preempted
}

func (m *Member) hasCapacity(size int) bool {
	return len(m.votes) < MaxOpen && m.bytes+size <= MaxOpenBytes && len(m.receipts) < maxReceipts && m.env.HasCapacity()
}

// check reports whether the locked shards can vote for a bundle. cells holds their cells, or is nil if they
// have not been loaded. If a ballot is rejected, check adds the bounds that the coordinator needs to refusal.
func (m *Member) check(msg *Message, shards []*register.Shard, cells []register.Cell, refusal *Message) bool {
	now := m.env.Now()
	for i, s := range shards {
		if s.Epoch() != msg.Epoch && holds(ruleEpoch) || s.Outdated(msg.Bundle.Fences) {
			return false
		}
		c := &msg.Bundle.Claims[i]
		var have register.Cell
		if cells != nil {
			have = cells[i]
		} else if cell, ok := s.Peek(c.Key); ok {
			have = cell
		} else {
			return false
		}
		switch s.Check(now, msg.Ballot, c, &have) {
		case 0:
		case register.BallotRejected:
			for _, s := range shards {
				refusal.Time = max(refusal.Time, s.Clock(), s.Bound())
				if refusal.Forgot.Less(s.Forgot()) {
					refusal.Forgot = s.Forgot()
				}
			}
			return false
		default:
			return false
		}
	}
	return true
}

// open holds the keys of a bundle in the locked shards, and records the vote.
func (m *Member) open(msg *Message, keys []string, shards []*register.Shard, size int) *vote {
	for i, s := range shards {
		s.Hold(msg.Ballot, &msg.Bundle.Claims[i])
	}
	m.count++
	v := &vote{Bundle: msg.Bundle, ballot: msg.Ballot, epoch: msg.Epoch, keys: keys, size: size, number: m.count, opened: m.now()}
	v.inStream = m.count > 1 && v.opened-m.lastOpened < streamGap
	m.lastOpened = v.opened
	m.votes[v.ballot] = v
	m.bytes += size
	v.due = m.wakeAt(v.opened + m.settleDelay(v))
	return v
}

func (m *Member) onClose(from ring.Node, msg *Message) {
	if msg.Epoch > m.conf.Epoch {
		return // the status may have been deleted and created again in an epoch in which this vote no longer exists
	}
	var reply func()
	if msg.Key != "" {
		reply = func() { m.send(from, Message{Kind: MsgClosed, Ballot: msg.Ballot}) }
	}
	switch v := m.find(msg.Ballot); {
	case v != nil && m.leftToSurvivors(v):
	case v != nil:
		if from == v.ballot.Node {
			m.recordOpenTime(v)
		}
		m.close(v, msg.Committed, reply)
	case reply != nil:
		if !m.preempt(m.env.Lock([]string{msg.Key})[0], msg) {
			reply = nil
		}
		m.env.Unlock(Write{}, reply)
	}
}

// preempt makes a locked shard refuse the bundle that msg is about, which may still be on its way. If it
// returns true, that is final once the shard's writes are durable.
func (m *Member) preempt(s *register.Shard, msg *Message) bool {
	return !holds(ruleNever) || s.Preempt(m.env.Now(), msg.Key, msg.Ballot)
}

// close ends a vote with its outcome. Unless synced is nil, it is called once that is durable.
func (m *Member) close(v *vote, committed bool, synced func()) {
	shards, now := m.env.Lock(v.keys), m.env.Now()
	if slices.ContainsFunc(shards, func(s *register.Shard) bool { return s.Err() != nil }) {
		// A stopped shard cannot store its cells, so the vote must still be there after the restart.
		m.env.Unlock(Write{}, nil)
		return
	}
	v.closed = true
	for i, s := range shards {
		s.Release(now, v.ballot, &v.Claims[i], committed)
	}
	w := Write{Ballot: v.ballot}
	if committed && v.Scope != nil && holds(ruleReceipt) {
		w = m.keepReceipt(v)
	}
	w.Lazy = v.inStream && synced == nil && !m.Awaited()
	m.env.Unlock(w, func() {
		delete(m.votes, v.ballot)
		m.bytes -= v.size
		m.passBarriers(v)
		if synced != nil {
			synced()
		}
	})
	if v.tally != nil {
		m.answer(v, committed)
	}
	if len(m.waiting) > 0 && slices.ContainsFunc(v.keys, m.isWanted) {
		m.wake()
	}
}

// onRepair stores the cells of a transaction that committed without this member. Otherwise the member would
// refuse all later transactions on those keys too.
func (m *Member) onRepair(msg *Message) {
	if !m.env.HasCapacity() || m.suspended() {
		return
	}
	shards, now := m.env.Lock(msg.Bundle.keys()), m.env.Now()
	for i, s := range shards {
		if c := &msg.Bundle.Claims[i]; c.Value != nil && s.Epoch() == msg.Epoch {
			s.Repair(now, c.Key, &register.Cell{Accepted: msg.Ballot, Value: *c.Value})
		}
	}
	m.env.Unlock(Write{}, nil)
}
