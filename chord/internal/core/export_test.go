package core

import (
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// UnreachableAs reports whether a connected node would count as unreachable if gossip had it in a given state.
func (p *Peers) UnreachableAs(id ring.ID, state gossip.State) bool {
	return p.unreachable(&peerState{id: id, gossip: state, connected: true})
}

// ReportedDown reports whether the shards were last told to avoid a member.
func (p *Peers) ReportedDown(id ring.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state(id).reportedDown
}
