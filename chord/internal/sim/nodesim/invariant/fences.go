//go:build nodesim

package invariant

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file checks that a fence is durable, and stops former lock holders.

// A raisedFence is one whose caller has been told that it is in force, by the given epoch.
type raisedFence struct {
	register.Fence
	epoch uint64
}

func (m *Monitor) isDropped(f register.Fence) bool {
	for drop := range m.dropped {
		if drop.Covers(f.Key, f.Token) {
			return true
		}
	}
	return false
}

// isFencedAt reports whether a member has confirmed a newer fence than f.
func (m *Monitor) isFencedAt(n *incarnation, f register.Fence) bool {
	return f.Token < n.confirmed[f.Key] && !m.isDropped(f)
}

// checkTags requires that a member takes a former holder's write only from the node that settles it.
func (m *Monitor) checkTags(s *shard, key string, v *register.Value) {
	for _, t := range v.Tags {
		if m.isFencedAt(s.incarnation, t.Fence) && t.Pass.Token < s.confirmed[t.Key] {
			m.failf("%s stores %q with the outdated fence %v", s, key, t.Fence)
		}
	}
}

// requireFence requires that all shards of a member enforce f.
func (m *Monitor) requireFence(n *incarnation, f register.Fence) {
	for _, s := range n.shards {
		if known := s.FenceOf(f.Key); known.InForce() < f.Token && !m.isDropped(f) {
			m.failf("shard %d of %s lacks the fence %v", s.index, n, f)
		}
	}
}

// InstallFence requires that a member confirms a fence only once that, its earlier writes and the outcomes of its open
// votes are durable.
func (m *Monitor) InstallFence(c *core.Core, entry []byte) func(*error) {
	n := m.nodeOf(c.Store)
	e, err := register.DecodeFenceEntry(entry)
	if n == nil || err != nil {
		return func(*error) {}
	}
	m.dropped[e.Drop] = true
	checkVotes := m.Barrier(c, epochOf(c), "")
	var written []uint64
	for _, s := range n.shards {
		written = append(written, s.written)
	}
	return func(err *error) {
		checkVotes(err)
		stored := c.Store.Fences()
		if *err != nil || c.Context().Err() != nil || !n.runs() {
			return
		}
		for i, seq := range written {
			if n.shards[i].synced < seq {
				m.failf("%s confirms a fence of %q before its earlier writes are durable", n, e.Key)
			}
		}
		m.confirm(n, &e, stored)
	}
}

func (m *Monitor) confirm(n *incarnation, e *register.FenceEntry, stored []register.FenceEntry) {
	f := register.Fence{Key: e.Key, Token: e.InForce()}
	isStored := func(s register.FenceEntry) bool { return s.Key == f.Key && s.InForce() >= f.Token }
	hasLaterDrop := func(s register.FenceEntry) bool { return s.Drop.Step > e.Drop.Step }
	switch {
	case e.Empty(), m.isDropped(f):
	case slices.ContainsFunc(stored, isStored):
		m.requireFence(n, f)
		n.confirmed[f.Key] = max(n.confirmed[f.Key], f.Token)
	case !slices.ContainsFunc(stored, hasLaterDrop): // The reply would tell the caller to start over.
		m.failf("%s confirms the fence %v before that is durable", n, f)
	}
}

// RaiseFence requires that members that cover the ring have confirmed a fence when it is reported to be in force. No
// write of a former holder may surface afterward.
func (m *Monitor) RaiseFence(c *core.Core, f register.Fence) func(*error) {
	return func(err *error) {
		// The monitor sees no store in memory.
		if *err != nil || c.Memory || c.FS.(Process).Ended() || m.isDropped(f) || f.Token <= m.fences[f.Key].Token {
			return
		}
		m.fences[f.Key] = raisedFence{f, m.newestEpoch}
		if !m.isCovered(f) {
			m.failf("%s has raised the fence %v at too few members", c.Name, f)
		}
		for _, h := range m.keys {
			m.refuseDeadWrites(h, f)
		}
	}
}

func (m *Monitor) isCovered(f register.Fence) bool {
	hasConfirmed := func(o ring.Member) bool { return m.member(o.ID.Node()).confirmed[f.Key] >= f.Token }
	for _, e := range m.epochs {
		if e.conf.Covers(hasConfirmed) {
			return true
		}
	}
	return false
}

func (m *Monitor) refuseDeadWrites(h *history, f register.Fence) {
	isOutdated := func(t register.Tag) bool { return t.Key == f.Key && t.Token < f.Token }
	var unchosen []*version
	current := h.absent
	for _, v := range slices.Backward(h.stored) {
		if m.mayBeChosen(v) {
			current = v
			break
		}
		unchosen = append(unchosen, v)
	}
	for _, v := range unchosen {
		if slices.ContainsFunc(v.value.Tags, isOutdated) && !current.value.Includes(v.value.Write()) {
			h.refused[v.value.Lineage[0].Op] = "a newer fence was raised"
		}
	}
}
