package gossip

import (
	"math/bits"
	"time"
)

// Lag is roughly how long a node takes, so roughly that it seldom changes: 0 is less than 4 ms, and
// each further step twice the one before.
type Lag uint8

// A lag travels in the upper bits of a node's flags.
const (
	lagShift = 4
	maxLag   = 15
)

// Stalled is the lag of a node whose disk does not answer at all. It is above that of any time.
const Stalled Lag = maxLag

// LagOf returns the step that a time falls into.
func LagOf(d time.Duration) Lag {
	return Lag(min(bits.Len64(uint64(max(d, 0)/(4*time.Millisecond))), maxLag-1))
}

// SetLag tells the others how long this node takes.
func (g *Gossip) SetLag(lag Lag) error {
	return g.change(func(n *Node) { n.Lag = min(lag, maxLag) })
}
