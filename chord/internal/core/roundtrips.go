package core

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// RoundTrips returns the round-trip times to the nearest majority and to the farthest live member. They
// follow the mesh's pings within IdleInterval. It takes no lock.
func (p *Peers) RoundTrips() proximity.RoundTrips {
	if trips := p.trips.Load(); trips != nil {
		return *trips
	}
	return proximity.RoundTrips{}
}

// RoundTrip returns the round-trip time to one node. Without a direct connection, it assumes that the node
// is as far as the farthest live member. It takes no lock.
func (p *Peers) RoundTrip(to ring.Node) time.Duration {
	if to == p.core.ID.Node() {
		return 0
	}
	if rtt := p.core.Mesh.MinRTT(to); rtt > 0 {
		return min(rtt, proximity.MaxRoundTrip)
	}
	return p.RoundTrips().Farthest
}

// updateRoundTrips summarizes the mesh's measurements. The caller must hold p.notifyMu.
func (p *Peers) updateRoundTrips() {
	st := p.core.State()
	if st == nil {
		return
	}
	members := st.Placement.Configuration().Nodes()
	var rtts []time.Duration
	for _, m := range members {
		if rtt := p.core.Mesh.MinRTT(m); m == p.core.ID.Node() || rtt > 0 && p.Usable(m) {
			rtts = append(rtts, rtt)
		}
	}
	trips := proximity.Summarize(rtts, len(members))
	p.trips.Store(&trips)
}
