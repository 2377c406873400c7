package register

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Any node may propose a change. But two that do so at once refuse each other's rounds, and leave
// changes in doubt. So all choose the same one: the key's first owner that answers.
//
// Who writes with a fence holds a lock, and is most likely the key's only writer. If it is an owner it
// saves the way to the first one, and proposes by itself. The other owners see that by what they
// promise, and hand it their changes. Who is no owner does not see it: the first owner passes its reads
// on, and proposes its writes. The key has then had two proposers, and is the first owner's until it rests.

// restsAfter is how long nobody has proposed anything for a key that rests.
const restsAfter = 10 * time.Second

// proposer returns the node that is to propose an operation, which may be this one.
func (s *Shard) proposer(o *op) ring.Node {
	self := s.cfg.Self
	if o.force || o.byOld { // a Forward does not say so
		return self
	}
	if o.origin != 0 && o.change.writes() { // its window is this node's alone
		return self
	}
	g := s.placement.Group(o.key)
	// Without a quorum in sight nobody else can do better, and a Prepare from here
	// leaves no doubt behind.
	if o.doubt || o.forwards >= maxForwards || !s.quorumUsable(&g) {
		return self
	}
	if o.origin != 0 && g.Owner(0) != self { // else a read could go round and round
		return self
	}
	if sole := s.sole(o); g.Index(self) >= 0 && g.Index(sole) >= 0 && s.usable(sole) {
		return sole
	}
	if o.origin != 0 {
		return self
	}
	for _, owner := range g.Owners() {
		if s.usable(owner) {
			return owner
		}
	}
	return self
}

// sole returns who alone has proposed for an operation's key since that rested, as far as this owner
// knows, or is to begin with it; 0 for nobody.
func (s *Shard) sole(o *op) ring.Node {
	if len(s.fences) == 0 {
		return 0 // nobody holds a lock in this way
	}
	switch p := s.acceptor.explicit[o.key]; {
	case p.rests(s.now.Wall) && len(o.change.Fences) > 0:
		return s.cfg.Self
	case p.rests(s.now.Wall) || p.shared:
		return 0
	default:
		return p.Node
	}
}

// pledge is an owner's explicit promise for a key.
type pledge struct {
	Ballot
	// shared: several nodes have proposed since the key rested.
	shared bool
}

func (p pledge) rests(at uint64) bool { return p.Time+ticks(restsAfter) <= at }

// then returns the promise of b, which takes the place of p.
func (p pledge) then(b Ballot) pledge {
	return pledge{b, !p.rests(b.Time) && (p.shared || p.Node != b.Node)}
}
