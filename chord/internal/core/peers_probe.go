package core

import (
	"context"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Gossip has its own port, so it may report a member as alive that the mesh cannot connect to. Other members
// may still relay messages to it, but a relay drops a message without telling the sender. Such a member
// therefore gets requests only while it answers probes.

// probeTimeout bounds one probe, and probeInterval is the pause before the next.
const probeTimeout, probeInterval = 2 * time.Second, time.Second

// routeless reports whether the mesh reaches a node neither directly nor through relays. A large mesh does not
// dial every member, and assumes a route to the others. The caller must hold p.mu.
func (s *peerState) routeless() bool { return !s.connected && s.dialing && !s.relayed }

// probeUnconnected starts a probe of each member that the mesh is trying to connect to.
func (p *Peers) probeUnconnected(members []ring.Node) {
	dialing := p.core.Mesh.Dialing()
	var probes []func()
	p.mu.Lock()
	for _, member := range members {
		s := p.all[member]
		if s == nil {
			continue
		}
		if s.dialing = dialing[member]; !s.dialing {
			s.relayed = false
		} else if !s.probing {
			s.probing = true
			probes = append(probes, func() { p.probe(s) })
		}
	}
	p.mu.Unlock()
	for _, probe := range probes {
		p.core.Go(probe)
	}
}

func (p *Peers) probe(s *peerState) {
	ctx, cancel := context.WithTimeout(p.core.Context(), probeTimeout)
	defer cancel()
	err := p.core.Mesh.Call(ctx, s.id.Node(), CallProbe, []byte{}, nil)
	p.mu.Lock()
	s.relayed = errors.As(err, new(*mesh.RemoteError))
	p.mu.Unlock()
	p.Wake()
	_ = Sleep(p.core.Context(), probeInterval) // no probe follows if the node stops
	p.mu.Lock()
	s.probing = false
	p.mu.Unlock()
}
