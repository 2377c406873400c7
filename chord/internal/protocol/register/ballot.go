package register

import (
	"cmp"
	"fmt"
	"math"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Ballot orders the attempts to change a key. Time is a hybrid logical timestamp of at most 53 bits (see
// Clock), and Node is the proposer. A node issues each ballot of a key at most once, even across restarts.
// The zero ballot is below all others and means that nothing was accepted.
type Ballot struct {
	Time uint64
	Node ring.Node
}

// Compare orders ballots by time, then by proposer.
func (b Ballot) Compare(o Ballot) int {
	if c := cmp.Compare(b.Time, o.Time); c != 0 {
		return c
	}
	return cmp.Compare(b.Node, o.Node)
}

// Less reports whether b is below o.
func (b Ballot) Less(o Ballot) bool { return b.Compare(o) < 0 }

// IsZero reports whether b is the zero ballot.
func (b Ballot) IsZero() bool { return b == Ballot{} }

// String formats the time and the proposer, or returns "none" for the zero ballot.
func (b Ballot) String() string {
	if b.IsZero() {
		return "none"
	}
	return fmt.Sprintf("%d.%04x", b.Time, uint64(b.Node)>>48)
}

// ceiling returns the highest ballot with the given timestamp.
func ceiling(time uint64) Ballot { return Ballot{Time: time, Node: math.MaxUint64} }

func maxBallot(a, b Ballot) Ballot {
	if a.Less(b) {
		return b
	}
	return a
}
