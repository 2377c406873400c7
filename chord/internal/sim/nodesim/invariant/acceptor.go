//go:build nodesim

package invariant

import (
	"cmp"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file checks what an owner stores, drops and answers.

// Serve requires that a restarted member handles no message before its peers have admitted it.
func (m *Monitor) Serve(c *core.Core) {
	if n := m.nodeOf(c.Store); n != nil && !c.InQuorum() {
		m.failf("%s handles a message before it is admitted", n)
	}
}

// RaiseFloor requires that a member keeps the promise which a damaged one asks for, also after a restart.
func (m *Monitor) RaiseFloor(c *core.Core, epoch, bound uint64) func(*error) {
	checkVotes := m.Barrier(c, epoch, "")
	return func(err *error) {
		checkVotes(err)
		n := m.nodeOf(c.Store)
		if n == nil || *err != nil {
			return
		}
		for _, s := range n.shards {
			if _, floor := s.Promises(); min(floor.Time, n.marks[s.index]) < bound {
				m.failf("shard %d of %s has no durable floor at %d", s.index, n, bound)
			}
		}
	}
}

// Request requires that an owner acts only on requests from its own epoch.
func (m *Monitor) Request(of *register.Shard, key string, epoch uint64) {
	if s := m.shardOf(of); s != nil && epoch != s.Epoch() {
		m.failf("%s is in epoch %d, and serves a request for %q from epoch %d", s, s.Epoch(), key, epoch)
	}
}

// Write checks a write that a shard hands to its store.
func (m *Monitor) Write(of *register.Shard, w register.Write, seq uint64) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	s.written = seq
	if w.Mark != nil {
		return
	}
	c, v := m.copyAt(s.id, w.Key), m.addVersion(s, w.Key, &w.Cell)
	isOwner := m.owners(m.history(w.Key), s.Epoch()).has(s.id)
	// After a repair, a copy may pass for missing although the member has it.
	dropsCell := w.Drop && cmp.Or(c.accepted, c.loaded, v) != v
	switch {
	case w.Drop && !isOwner:
		c.promises = promises{}
	case c.mayBeAt(v.ballot) && !dropsCell: // only the tags change
	case !m.binds(s.Epoch()) && c.mayBe(v.undoes):
		c.highest = v.ballot
	case w.Drop:
		m.checkCollection(s, m.history(w.Key), c)
	default:
		m.checkAccept(s, c, v, isOwner)
		m.checkTags(s, w.Key, &w.Cell.Value)
	}
	c.accepted = v
	s.accepts++
}

// undoes reports whether a fenced write has replaced v. A forced removal reverts such a write if it is dead.
func (v *version) undoes(write *version) bool {
	return write.value.Undo != nil && write.value.Undo.Accepted == v.ballot
}

func (m *Monitor) checkAccept(s *shard, c *keyCopy, v *version, isOwner bool) {
	if !c.mayBe(func(have *version) bool { return have.ballot.Less(v.ballot) }) {
		m.failf("%s stores %v over a higher ballot", s, v)
	}
	if v.ballot.Less(c.bound()) && !m.mayLearn(s, v) {
		m.failf("%s stores %v, but has promised %v", s, v, c.bound())
	}
	m.checkHolds(s, v)
	switch b := m.votes[v.ballot]; {
	case b != nil && slices.Contains(b.writes, v):
		m.commit(s.incarnation, b)
	case !isOwner:
		m.failf("%s stores %v, which it does not own in epoch %d", s, v, s.Epoch())
	case v.storedIn == 0:
		m.requirePrepared(s, v)
	}
	m.recordStored(v, s.Epoch())
}

// promises has what a member has promised for a key since it last became an owner.
type promises struct {
	// promised is the highest promise that it has made, and promisedIn the epoch of that. A crash releases it from those
	// that it has not sent.
	promised, sent register.Ballot
	promisedIn     uint64
	// highest is the highest ballot that has been durable.
	highest register.Ballot
}

func (p *promises) recordSent(promise register.Ballot) { p.sent = higher(p.sent, promise) }

// bound returns the ballot below which the member must accept nothing.
func (p *promises) bound() register.Ballot { return higher(p.promised, p.highest) }

func higher(a, b register.Ballot) register.Ballot {
	if a.Less(b) {
		return b
	}
	return a
}

// mayLearn reports whether a member may copy v despite its promises; see register.Shard.Learn.
func (m *Monitor) mayLearn(s *shard, v *version) bool {
	conf := m.epochs[s.Epoch()].conf
	old := m.owners(m.history(v.key), s.Epoch())[:1]
	return conf.Joint() && (conf.Forced || old.quorum(v.holders.has))
}

// requirePrepared requires a quorum of promises for a ballot that is stored for the first time. The taker of an offer
// and a proposer with a damaged cell promise without a message.
func (m *Monitor) requirePrepared(s *shard, v *version) {
	if isInternal(v.key) {
		return // The first write of a status or a session needs no promises.
	}
	hasPromised := func(id ring.Node) bool {
		return id == s.id || id == v.ballot.Node || !m.copyAt(id, v.key).promised.Less(v.ballot)
	}
	if s.Epoch() == m.newestEpoch && !m.owners(m.history(v.key), s.Epoch()).quorum(hasPromised) {
		m.failf("%s stores %v, which no quorum has promised", s, v)
	}
}

// checkCollection requires that an owner drops only a tombstone, and only if no owner has an older cell.
func (m *Monitor) checkCollection(s *shard, h *history, c *keyCopy) {
	tombstone := cmp.Or(c.accepted, c.loaded, h.absent)
	if tombstone == h.absent || !tombstone.value.IsTombstone() || m.epochs[s.Epoch()].conf.Joint() {
		m.failf("%s drops %v, which it owns in epoch %d", s, tombstone, s.Epoch())
	}
	if s.isWriteHeld(h.key) {
		m.failf("%s drops the tombstone %v, which an open vote replaces", s, tombstone)
	}
	for _, id := range m.owners(h, s.Epoch())[0] {
		other := m.copyAt(id, h.key)
		if !tombstone.holders.has(id) && !m.retains(id, tombstone) && !other.mayShow(register.Ballot{}, m.published) {
			m.failf("%s drops the tombstone %v, but %s has %v", s, tombstone, m.member(id).current, other.possible())
		}
	}
	if _, floor := s.Promises(); floor.Less(c.bound()) || floor.Less(tombstone.value.Write()) || tombstone.ballot.Time > s.marks[s.index] {
		m.failf("%s drops the tombstone %v without a durable floor above it", s, tombstone)
	}
	h.collected = higher(h.collected, tombstone.ballot)
	m.choose(tombstone, s.Epoch())
}

// Reply checks an owner's answer when it is decided, which may be long before it is sent.
func (m *Monitor) Reply(of *register.Shard, to ring.Node, msg register.Message) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	c, promise := m.copyAt(s.id, msg.Key), msg.Next
	if msg.Kind == register.MsgPromise || msg.Kind == register.MsgCell {
		if !c.mayBeAt(msg.Cell.Accepted) {
			m.failf("%s reports %q at %v, but has accepted %v and stored %v", s, msg.Key, msg.Cell.Accepted, c.accepted, c.possible())
		}
		mayBeStale := msg.Kind == register.MsgCell && to == s.id
		if s.isWriteHeld(msg.Key) && !mayBeStale {
			m.failf("%s reports %q while an open vote writes it", s, msg.Key)
		}
	}
	if msg.Kind == register.MsgPromise {
		promise = msg.Ballot
		if !c.bound().Less(promise) {
			m.failf("%s promises %v for %q after %v", s, promise, msg.Key, c.bound())
		}
	}
	if promise.Time > s.marks[s.index] {
		m.failf("%s promises %v for %q above its durable mark", s, promise, msg.Key)
	}
	if c.promised.Less(promise) {
		c.promised, c.promisedIn = promise, s.Epoch()
	}
}

// Send requires that a message depends on nothing that a crash could undo.
func (m *Monitor) Send(of *register.Shard, msg register.Message) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	switch msg.Kind {
	case register.MsgAccepted:
		m.requireDurable(s.incarnation, msg.Key, msg.Ballot)
		m.copyAt(s.id, msg.Key).recordSent(msg.Next)
	case register.MsgPromise, register.MsgCell:
		m.copyAt(s.id, msg.Key).recordSent(msg.Ballot)
		m.requireDurable(s.incarnation, msg.Key, msg.Cell.Accepted)
	case register.MsgPrepare:
		if mark, hasStore := s.marks[s.index]; hasStore && msg.Ballot.Time > mark {
			m.failf("%s issues %v for %q above its durable mark", s, msg.Ballot, msg.Key)
		}
	}
}
