package core

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// LoadSeen restores what this member had seen of the others' data directories before it restarted.
func (p *Peers) LoadSeen() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, s := range p.core.Store.Peers() {
		p.state(id).seen = restart.Seen{Last: restart.Incarnation{Boot: s.Boot, Started: s.Started}, Twice: s.Twice, Marks: s.Progress}
	}
}

// saveSeen passes what this member has seen of another to the store. The caller must hold p.mu.
func (p *Peers) saveSeen(id ring.ID, seen restart.Seen) {
	if p.core.Store != nil && barrier.Holds(barrier.SeenDurable) {
		p.core.Store.SetPeer(id, store.PeerState{Boot: seen.Last.Boot, Started: seen.Last.Started, Twice: seen.Twice, Progress: seen.Marks})
	}
}

// SeenMarks returns the highest marks that a member has announced to this one.
func (p *Peers) SeenMarks(id ring.ID) (marks uint64) {
	p.WithIncarnations(id.Node(), func(seen *restart.Seen) { marks = seen.Marks })
	return marks
}
