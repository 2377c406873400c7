package ring

import "math/bits"

// MaxGroup is the maximum size of an owner set, which includes the owners in both Old and New.
const MaxGroup = 2 * MaxReplicas

// Group is the owner set of one key in one configuration. Owners are numbered from 0, and the first is the
// primary. Votes are counted in bit sets of those numbers. A quorum is a majority of distinct owners, never
// of hash positions, so a member that follows two of a key's points counts once.
type Group struct {
	owners   [MaxGroup]Node
	n        int
	old, new uint16 // old is 0 in a final configuration
	// suspended means that no vote can be decided in this configuration; see Configuration.Forced.
	suspended bool
}

// NewGroup returns the group of a final configuration with the given owners.
func NewGroup(owners ...Node) Group {
	var g Group
	for _, o := range owners {
		g.new |= 1 << g.add(o)
	}
	return g
}

// NewJointGroup returns the group of a joint configuration, for tests and simulations.
func NewJointGroup(old, new []Node) Group {
	g := NewGroup(new...)
	for _, o := range old {
		g.old |= 1 << g.add(o)
	}
	return g
}

func (g *Group) add(node Node) int {
	if i := g.Index(node); i >= 0 {
		return i
	}
	g.owners[g.n] = node
	g.n++
	return g.n - 1
}

// Len returns the number of distinct owners.
func (g *Group) Len() int { return g.n }

// Owner returns owner i.
func (g *Group) Owner(i int) Node { return g.owners[i] }

// Owners returns all owners, primary first.
func (g *Group) Owners() []Node { return g.owners[:g.n] }

// Index returns the number of an owner, or -1.
func (g *Group) Index(node Node) int {
	for i, o := range g.owners[:g.n] {
		if o == node {
			return i
		}
	}
	return -1
}

// Vote is the result of counting votes. As in the quorum package of etcd-io/raft, the zero value is
// invalid, so that an unset Vote is not mistaken for a result.
type Vote uint8

// The results of a count.
const (
	// VotePending means that there is no quorum of yes votes yet, but one is still possible.
	VotePending Vote = 1 + iota
	// VoteLost means that a quorum of yes votes is no longer possible.
	VoteLost
	// VoteWon means that a quorum voted yes.
	VoteWon
)

func (v Vote) String() string {
	switch v {
	case VotePending:
		return "pending"
	case VoteLost:
		return "lost"
	case VoteWon:
		return "won"
	}
	return "invalid"
}

// Tally counts the bit sets of the owners that voted yes and no. In a joint configuration, the vote is won
// if both sides have won, and lost if either has lost.
func (g *Group) Tally(yes, no uint16) Vote {
	if g.suspended {
		return VotePending
	}
	v := tally(g.new, yes, no)
	if g.old == 0 || !holds(ruleJoint) {
		return v
	}
	w := tally(g.old, yes, no)
	switch {
	case v == VoteLost || w == VoteLost:
		return VoteLost
	case v == VoteWon && w == VoteWon:
		return VoteWon
	}
	return VotePending
}

// Quorum reports whether the owners in set are a quorum.
func (g *Group) Quorum(set uint16) bool { return g.Tally(set, 0) == VoteWon }

// Old returns the group of the owners in Old alone. In a final configuration it returns g unchanged.
func (g *Group) Old() Group {
	if g.old == 0 {
		return *g
	}
	o := Group{suspended: g.suspended}
	for i, node := range g.Owners() {
		if g.old>>i&1 == 1 {
			o.new |= 1 << o.add(node)
		}
	}
	return o
}

// OldMajority reports whether set is a majority of the side on which every write so far has reached a majority:
// Old in a joint configuration, and otherwise New.
func (g *Group) OldMajority(set uint16) bool {
	side := g.old
	if side == 0 {
		side = g.new
	}
	return tally(side, set, 0) == VoteWon
}

// All returns the bit set of all owners.
func (g *Group) All() uint16 { return g.old | g.new }

func tally(side, yes, no uint16) Vote {
	n := bits.OnesCount16(side)
	switch {
	case bits.OnesCount16(side&yes) >= Majority(n):
		return VoteWon
	case n-bits.OnesCount16(side&no) < Majority(n):
		return VoteLost
	}
	return VotePending
}
