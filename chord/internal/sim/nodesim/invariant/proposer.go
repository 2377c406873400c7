//go:build nodesim

package invariant

import (
	"cmp"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file checks the results of rounds and reads.

// EndRound requires a quorum for the value of a round: its own if it has accepted one, and otherwise its base.
func (m *Monitor) EndRound(of *register.Shard, key string, ballot, base register.Ballot, accepted, byOld bool) {
	s := m.shardOf(of)
	if s == nil || byOld { // The configuration that Old decides is checked when a node enters it.
		return
	}
	if !accepted {
		ballot = base
	}
	m.requireChosen(s, m.knownVersion(s, key, ballot))
}

func (m *Monitor) requireChosen(s *shard, v *version) {
	if v.ballot.IsZero() {
		return
	}
	if owners := m.owners(m.history(v.key), s.Epoch()); !owners.quorum(v.holders.has) {
		m.failf("%s takes %v for chosen, but of the owners %v it is durable only at %v", s, v, owners, v.holders)
	}
	m.choose(v, s.Epoch())
}

// BeginRead notes the oldest value that a read may return.
func (m *Monitor) BeginRead(of *register.Shard, token uint64, key string) {
	if s := m.shardOf(of); s != nil {
		s.reads[token] = m.history(key).current()
	}
}

// EndRead requires that a linearizable read returns a chosen value that had not been replaced when it began.
func (m *Monitor) EndRead(of *register.Shard, token uint64, key string, cell register.Cell, stale bool) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	oldest := s.reads[token]
	delete(s.reads, token)
	m.requireValue(s, key, &cell)
	if stale {
		return
	}
	m.requireChosen(s, m.knownVersion(s, key, cell.Accepted))
	found := cmp.Or(cell.Accepted, m.history(key).collected)
	if oldest != nil && m.binds(oldest.chosenIn) && found.Less(oldest.ballot) {
		m.failf("%s reads the ballot %v, but %v was chosen before", s, cell.Accepted, oldest)
	}
}

// EndChange requires that a change which is reported to have no effect never has one.
func (m *Monitor) EndChange(of *register.Shard, key string, op register.OpID, outcome register.Outcome) {
	s := m.shardOf(of)
	if s == nil || op.Node != s.id || !m.binds(s.Epoch()) || outcome == register.Done || outcome == register.Unknown {
		return
	}
	h := m.history(key)
	if _, applied := h.applied[op]; applied {
		m.failf("%s answers the operation %v on %q with %q, but it has taken effect", s, op, key, outcome)
	}
	h.refused[op] = outcome.String()
}
