//go:build nodesim

package invariant

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file checks the votes on transactions, and the barriers that wait for them.

// A bundle is a transaction on which members have voted.
type bundle struct {
	ballot register.Ballot
	epoch  uint64
	keys   []string
	writes []*version
	// claimants have held keys for it, and the votes of voters are or were durable.
	claimants, voters  nodeSet
	committed, aborted bool
}

// An openVote is one member's part of a bundle.
type openVote struct {
	writes  []*version
	applied bool
}

type hold struct {
	register.Claim
	ballot register.Ballot
}

func (m *Monitor) bundle(ballot register.Ballot, epoch uint64) *bundle {
	if m.votes[ballot] == nil {
		m.votes[ballot] = &bundle{ballot: ballot, epoch: epoch}
	}
	return m.votes[ballot]
}

func (s *shard) isWriteHeld(key string) bool {
	return slices.ContainsFunc(s.holds[key], func(h hold) bool { return h.Value != nil })
}

// Hold checks and records a claim for which a member votes.
func (m *Monitor) Hold(of *register.Shard, ballot register.Ballot, c register.Claim) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	b := m.bundle(ballot, s.Epoch())
	if _, restored := s.storedVotes[ballot]; !restored {
		m.checkClaim(s, b, &c)
	}
	s.holds[c.Key] = append(s.holds[c.Key], hold{c, ballot})
	b.claimants.add(s.id)
	open := cmp.Or(s.openVotes[ballot], &openVote{})
	s.openVotes[ballot] = open
	isNew := !slices.Contains(b.keys, c.Key)
	if isNew {
		b.keys = append(b.keys, c.Key)
	}
	if c.Value == nil {
		return
	}
	v := m.addVersion(s, c.Key, &register.Cell{Accepted: ballot, Value: *c.Value})
	open.writes = append(open.writes, v)
	if isNew {
		b.writes = append(b.writes, v)
	}
}

func (m *Monitor) checkClaim(s *shard, b *bundle, c *register.Claim) {
	var objection string
	switch held := m.copyAt(s.id, c.Key); {
	case s.Epoch() != b.epoch, m.epochs[b.epoch].conf.Joint():
		objection = "the ring has begun to change"
	case s.isWriteHeld(c.Key), c.Value != nil && len(s.holds[c.Key]) > 0:
		objection = "another vote holds the key"
	case c.Session && !held.mayBe(func(v *version) bool { return v.value.IsLiveSession() }):
		objection = "the session is not live"
	case !c.Session && !held.mayBeAt(c.Base):
		objection = "it has another cell than the base"
	case c.Value != nil && !held.bound().Less(b.ballot):
		objection = "it has promised a higher ballot"
	default:
		return
	}
	m.failf("%s votes for %v on %q, although %s", s, b.ballot, c.Key, objection)
}

// checkHolds requires that no open vote depends on the cell that v replaces.
func (m *Monitor) checkHolds(s *shard, v *version) {
	for _, h := range s.holds[v.key] {
		if !h.Session || !v.value.IsLiveSession() {
			m.failf("%s stores %v while the vote %v holds the key", s, v, h.ballot)
		}
	}
}

// Release records the end of a hold.
func (m *Monitor) Release(of *register.Shard, ballot register.Ballot, key string, committed bool) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	s.holds[key] = slices.DeleteFunc(s.holds[key], func(h hold) bool { return h.ballot == ballot })
	s.openVotes[ballot].applied = committed
	if b := m.votes[ballot]; !committed && !b.committed && b.epoch == m.newestEpoch {
		b.aborted = true
	}
}

// WriteVote requires that a member does not vote for a former lock holder.
func (m *Monitor) WriteVote(c *core.Core, env vote.Env, w vote.Write) {
	n := m.nodeOf(c.Store)
	if n == nil {
		return
	}
	m.observed[address(env)] = observed{object: env, node: n}
	if !isKind(w.Vote, vote.MsgVote) {
		return
	}
	msg := m.decodeVote(n, w.Vote)
	m.bundle(w.Ballot, msg.Epoch)
	for _, f := range msg.Bundle.Fences {
		if len(msg.Bundle.Claims) > 0 && m.isFencedAt(n, f) {
			m.failf("%s votes for %v with the outdated fence %v", n, w.Ballot, f)
		}
	}
}

func isKind(body []byte, kind vote.Kind) bool { return len(body) > 0 && vote.Kind(body[0]) == kind }

func (m *Monitor) decodeVote(n *incarnation, body []byte) *vote.Message {
	msg, err := vote.DecodeMessage(body)
	if err != nil {
		m.failf("%s: %v", n, err)
	}
	return msg
}

// storeVote records that a batch stores a vote, or removes it. The same batch must store the cells of a commit.
func (m *Monitor) storeVote(n *incarnation, ballot register.Ballot, body []byte) (onceDurable func()) {
	n.storedVotes[ballot] = false
	if isKind(body, vote.MsgVote) {
		return func() {
			n.storedVotes[ballot] = true
			m.votes[ballot].voters.add(n.id)
		}
	}
	return func() {
		open := cmp.Or(n.openVotes[ballot], &openVote{})
		delete(n.storedVotes, ballot)
		delete(n.openVotes, ballot)
		for _, v := range open.writes {
			if open.applied && !v.holders.has(n.id) {
				m.failf("%s has closed a vote without storing %v", n, v)
			}
			if !open.applied {
				m.requireRetained(m.history(v.key))
			}
		}
	}
}

// SendVote requires that a member reports a vote, or its closing, only once that is durable.
func (m *Monitor) SendVote(c *core.Core, body []byte) {
	n := m.nodeOf(c.Store)
	if n == nil || isKind(body, vote.MsgVote) || isKind(body, vote.MsgRepair) { // These are costly to decode.
		return
	}
	var closed []register.Ballot
	switch msg := m.decodeVote(n, body); {
	case msg.Kind == vote.MsgVoted, msg.Position == vote.Voted:
		if b := m.votes[msg.Ballot]; b == nil || !b.voters.has(n.id) {
			m.failf("%s reports its vote %v before that is durable", n, msg.Ballot)
		}
	case msg.Kind == vote.MsgClosed, msg.Position == vote.NoVote:
		closed = append(closed, msg.Ballot)
	case msg.Kind == vote.MsgPolled:
		closed = msg.Ballots
	}
	for _, ballot := range closed {
		if n.openVotes[ballot] != nil {
			m.failf("%s denies its vote %v, which a restart would reopen", n, ballot)
		}
	}
}

// EndVote checks the outcome that a coordinator reports. A commit needs all votes, or a status.
func (m *Monitor) EndVote(env vote.Env, ballot register.Ballot, members []ring.Node, committed bool) {
	n, b := m.nodeOf(env), m.votes[ballot]
	if n == nil || !m.binds(b.epoch) {
		return
	}
	if !committed {
		if b.committed {
			m.failf("%s reports an abort of the committed vote %v", n, ballot)
		}
		b.aborted = true
		return
	}
	hasStatus := slices.ContainsFunc(m.history(vote.StatusKey(ballot)).stored, func(v *version) bool {
		committed, _ := vote.Outcome(&v.value)
		return committed && m.mayBeChosen(v)
	})
	if len(b.voters) < len(members) && !hasStatus {
		m.failf("%s commits %v without a status, and with the votes of %v out of %v", n, ballot, b.voters, members)
	}
	m.commit(n, b)
}

// commit records that a member acts on a bundle as committed.
func (m *Monitor) commit(n *incarnation, b *bundle) {
	if b.committed || !m.binds(b.epoch) {
		return
	}
	if b.aborted {
		m.failf("%s commits the aborted vote %v", n, b.ballot)
	}
	b.committed = true
	for _, key := range b.keys {
		if !m.owners(m.history(key), b.epoch).quorum(b.voters.has) {
			m.failf("%s commits %v without the votes of a quorum of %q", n, b.ballot, key)
		}
	}
	for _, v := range b.writes {
		m.choose(v, b.epoch)
	}
}

// Barrier requires that a member answers for no epoch that it has left, and only once its store shows the outcome of
// the votes under prefix that were open when it was asked.
func (m *Monitor) Barrier(c *core.Core, epoch uint64, prefix string) func(*error) {
	n := m.nodeOf(c.Store)
	if n == nil {
		return func(*error) {}
	}
	var awaited []register.Ballot
	for ballot, open := range n.openVotes {
		if slices.ContainsFunc(open.writes, func(v *version) bool { return strings.HasPrefix(v.key, prefix) }) {
			awaited = append(awaited, ballot)
		}
	}
	askedIn := epochOf(c)
	return func(err *error) {
		if *err != nil || !n.runs() {
			return
		}
		if epoch < askedIn {
			m.failf("%s answers for epoch %d in epoch %d", n, epoch, askedIn)
		}
		for _, ballot := range awaited {
			if n.openVotes[ballot] != nil {
				m.failf("%s answers for the prefix %q without waiting for its vote %v", n, prefix, ballot)
			}
		}
	}
}
