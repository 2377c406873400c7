package core

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// UnreachableAs reports whether a connected node would count as unreachable if gossip had it in a given state.
func (p *Peers) UnreachableAs(id ring.ID, state gossip.State) bool {
	return p.unreachable(&peerState{id: id, gossip: state, connected: true, suspected: time.Now()})
}
