//go:build nodesim

package invariant

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file checks ring changes.

type epoch struct {
	conf *ring.Configuration
	// sides has a placement for each side alone.
	sides []*ring.Placement
}

// owners has the owners of a key on each side of a configuration. It counts quorums without the node's code.
type owners []nodeSet

func (o owners) has(id ring.Node) bool { return o[0].has(id) || o[len(o)-1].has(id) }

func (o owners) quorum(counts func(ring.Node) bool) bool {
	for _, side := range o {
		n := 0
		for _, id := range side {
			if counts(id) {
				n++
			}
		}
		if 2*n <= len(side) {
			return false
		}
	}
	return true
}

func (m *Monitor) owners(h *history, epoch uint64) owners {
	if h.owners[epoch] == nil {
		for _, side := range m.epochs[epoch].sides {
			group := side.Group(h.key)
			h.owners[epoch] = append(h.owners[epoch], group.Owners())
		}
	}
	return h.owners[epoch]
}

// binds reports whether the decisions of an epoch stand. A forced removal may undo all earlier ones.
func (m *Monitor) binds(epoch uint64) bool { return epoch > m.forcedEpoch }

func epochOf(c *core.Core) uint64 {
	if st := c.State(); st != nil {
		return st.Placement.Configuration().Epoch
	}
	return 0
}

// enter requires that an epoch has one configuration, and that a final one has a quorum for every chosen value.
func (m *Monitor) enter(at fmt.Stringer, conf *ring.Configuration) {
	if known := m.epochs[conf.Epoch]; known != nil {
		if bytes.Equal(known.conf.Encode(), conf.Encode()) {
			return
		}
		if !conf.Forced { // The lost members may have entered epochs that no survivor knows of.
			m.failf("%s enters a second configuration of epoch %d", at, conf.Epoch)
		}
	}
	e := &epoch{conf: conf}
	for _, side := range conf.Sides() {
		e.sides = append(e.sides, ring.NewPlacement(&ring.Configuration{Level: conf.Level, New: *side}))
	}
	m.epochs[conf.Epoch], m.newestEpoch = e, conf.Epoch
	if conf.BeingForced() {
		m.forgetDecisions(conf.Epoch)
	}
	for _, h := range m.keys {
		m.requireRetained(h)
	}
}

func (m *Monitor) forgetDecisions(forced uint64) {
	m.forcedEpoch = forced
	clear(m.fences)
	for _, h := range m.keys {
		h.stored, h.chosen = nil, nil
		clear(h.owners)
		clear(h.applied)
		clear(h.refused)
	}
}

// requireRetained requires that every quorum would find a key's current value.
func (m *Monitor) requireRetained(h *history) {
	v := h.current()
	if v == nil {
		return
	}
	owners := m.owners(h, m.newestEpoch)[:1]
	if !owners.quorum(func(id ring.Node) bool { return m.retains(id, v) }) {
		m.failf("in epoch %d, most of the owners %v lack the chosen %v", m.newestEpoch, owners, v)
	}
}

// Install records that a member stores a configuration.
func (m *Monitor) Install(s *store.Store, conf *ring.Configuration) {
	if n := m.nodeOf(s); n != nil {
		n.installed = max(n.installed, conf.Epoch)
	}
}

// Reconfigure requires that a member enters each epoch in turn, after it has stored the configuration and has dropped
// the keys that it did not own.
func (m *Monitor) Reconfigure(of *register.Shard, placement *ring.Placement) {
	s := m.shardOf(of)
	if s == nil {
		return
	}
	s.previousEpoch = s.written
	if s.index != 0 { // The first shard goes first.
		return
	}
	conf := placement.Configuration()
	m.enter(s, conf)
	if !slices.Contains(m.epochs[s.Epoch()].conf.Nodes(), s.id) {
		return
	}
	if conf.Epoch != s.Epoch()+1 || conf.Epoch > s.installed {
		m.failf("%s enters epoch %d after %d, and has stored %d", s, conf.Epoch, s.Epoch(), s.installed)
	}
	for key, c := range s.copies {
		if key != core.VoteKey && !c.mayBeAt(register.Ballot{}) && !m.owners(m.history(key), s.Epoch()).has(s.id) {
			m.failf("%s leaves epoch %d with %q, which it does not own", s, s.Epoch(), key)
		}
	}
}

// Announce requires that all of a member's earlier writes are durable when it announces an epoch.
func (m *Monitor) Announce(c *core.Core, conf *ring.Configuration) {
	n := m.nodeOf(c.Store)
	if n == nil {
		return
	}
	for _, s := range n.shards {
		if s.synced < s.previousEpoch {
			m.failf("%s announces epoch %d before its earlier writes are durable", n, conf.Epoch)
		}
	}
}

// ServePage requires that the source of a copy waits for its open votes.
func (m *Monitor) ServePage(c *core.Core, epoch uint64) func(*error) {
	if e := m.epochs[epoch]; e == nil || !e.conf.Joint() {
		return func(*error) {}
	}
	return m.Barrier(c, epoch, "")
}

// Copy requires that a member which has finished copying has the values, promises and fences of the earlier epochs.
func (m *Monitor) Copy(c *core.Core, epoch uint64) func(finished func() bool) {
	return func(finished func() bool) {
		n := m.nodeOf(c.Store)
		if n == nil || !finished() || epoch != m.newestEpoch || !m.epochs[epoch].conf.New.Has(c.ID) {
			return
		}
		for _, h := range m.keys {
			if m.owners(h, epoch)[1].has(n.id) {
				m.requireCopied(n, h, epoch)
			}
		}
		for _, f := range m.fences {
			if f.epoch < epoch {
				m.requireFence(n, f.Fence)
			}
		}
	}
}

func (m *Monitor) requireCopied(n *incarnation, h *history, epoch uint64) {
	if v := h.current(); v != nil && v.chosenIn < epoch && !m.retains(n.id, v) {
		m.failf("%s has finished copying for epoch %d without the chosen %v", n, epoch, v)
	}
	_, floor := n.shardFor(h.key).Promises()
	own := m.copyAt(n.id, h.key).promised
	hasPromisedMore := func(id ring.Node) bool {
		c := m.copyAt(id, h.key)
		return c.promisedIn < epoch && higher(floor, own).Less(c.sent)
	}
	if m.owners(h, epoch)[:1].quorum(hasPromisedMore) {
		m.failf("%s has finished copying for epoch %d without the promises for %q", n, epoch, h.key)
	}
}
