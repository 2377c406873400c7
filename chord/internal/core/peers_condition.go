package core

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// A Condition is what is wrong with a member. Its text appears in status and metrics.
type Condition string

// The conditions are documented at ringadmin.MemberCondition.
const (
	Healthy     Condition = ""
	Down        Condition = "down"
	Unreachable Condition = "unreachable"
	Stalled     Condition = "stalled"
	Rejoining   Condition = "rejoining"
	Damaged     Condition = "damaged"
	Relayed     Condition = "relayed"
	Full        Condition = "full"
	WrongClock  Condition = "clock"
	Slow        Condition = "slow"
)

// Serves reports whether a member in this condition answers requests about keys.
func (c Condition) Serves() bool {
	return c != Down && c != Unreachable && c != Stalled && c != Rejoining
}

// NoticeableLag is the lowest lag that is worth an operator's attention.
var NoticeableLag = gossip.LagOf(128 * time.Millisecond)

// VerySlow is the lowest lag that no distance explains.
var VerySlow = gossip.LagOf(1024 * time.Millisecond)

// Condition returns what the data path shows about a member, which may be this node. It is never WrongClock or
// Slow, which package health derives. A member that does not serve may well be running, so only Alive can
// justify a removal.
func (p *Peers) Condition(member ring.Node) Condition {
	if member == p.core.ID.Node() {
		return p.core.ownCondition()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch s := p.all[member]; {
	case s == nil:
		return Down
	case s.probes.missed >= probeStreak && s.gossip == gossip.Alive && !s.stalled: // its connection may come and go
		return Unreachable
	case !p.responsive(s) && s.probes.relayed == 0:
		return Down
	case s.stalled:
		return Stalled
	case s.routeless():
		return Unreachable
	case s.rejoining:
		return Rejoining
	case s.probes.damaged:
		return Damaged
	case !p.responsive(s) || s.probes.relayed >= probeStreak && p.linkDown(s):
		return Relayed
	case s.full:
		return Full
	}
	return Healthy
}

func (c *Core) ownCondition() Condition {
	switch {
	case c.DiskStalled():
		return Stalled
	case !c.InQuorum():
		return Rejoining
	case c.Damaged():
		return Damaged
	case c.measuredFull():
		return Full
	}
	return Healthy
}

// Impaired reports whether a member does not serve, or is very slow while most others are not.
func (p *Peers) Impaired(member ring.ID) bool {
	if !p.Condition(member.Node()).Serves() {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[member.Node()]
	return s != nil && s.lag >= VerySlow && p.Slow(member.Node())
}
