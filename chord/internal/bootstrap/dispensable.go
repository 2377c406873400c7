package bootstrap

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// dispensable reports whether the ring can do without this member's store, because other members that are admitted
// and intact answer now, and include a quorum of every key. Until then, a store that cannot be repaired keeps serving.
func (b *Bootstrapper) dispensable() bool {
	c := b.core
	var others []ring.ID
	var newest gossip.Node
	for _, g := range c.Gossip.Members() {
		running := g.State == gossip.Alive || g.State == gossip.Suspect
		if g.ID == c.ID || g.Role != gossip.RoleMember || g.Returning || !running {
			continue
		}
		others = append(others, g.ID)
		if g.Epoch > newest.Epoch {
			newest = g
		}
	}
	if newest.Epoch == 0 {
		return false
	}
	conf, err := b.membership.FetchConfiguration(newest.ID.Node()) // the damage may have kept this member behind
	if err != nil {
		return false
	}
	answers := core.CallEach(c.Context(), others, core.MemberTimeout, c.Peers.AskDamaged)
	return conf.Covers(func(m ring.Member) bool {
		damaged, answered := answers[m.ID]
		return answered && !damaged
	})
}
