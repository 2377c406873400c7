package gossip

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// State is the liveness of a node as seen by gossip. The zero value is not a valid state.
type State uint8

// The states of a node.
const (
	// Alive means that the node responds.
	Alive State = 1 + iota
	// Suspect means that the node missed this node's last two pings. It may only be slow.
	Suspect
	// Dead means that memberlist's suspicion timed out without the node refuting it.
	Dead
	// Left means that the node announced that it was leaving, or moved to another ring.
	Left
)

func (s State) String() string {
	switch s {
	case Alive:
		return "alive"
	case Suspect:
		return "suspect"
	case Dead:
		return "dead"
	case Left:
		return "left"
	}
	return fmt.Sprintf("State(%d)", uint8(s))
}

// gone reports whether the node is dead or has left.
func (s State) gone() bool { return s == Dead || s == Left }

// The roles of a node.
const (
	RoleMember = "member"
	RoleClient = "client"
)

// Node describes a node as seen by gossip.
type Node struct {
	ID ring.ID
	// Name is the node's human-readable name. It is unique among live nodes.
	Name string
	// Role is RoleMember or RoleClient.
	Role  string
	State State
	// GossipAddr, MeshAddr and HTTPAddr are host:port; the last two may be empty.
	GossipAddr, MeshAddr, HTTPAddr string
	// Version is the node's build version.
	Version string
	// Level is the highest ring level that the node supports.
	Level int
	// RingID is the ring that the node belongs to or has discovered. It is empty if there is none.
	RingID ring.RingID
	// Epoch is the epoch of the node's configuration, or 0 if it has none.
	Epoch uint64
	// Expect is the number of members that the node waits for to bootstrap, or 0 if it does not wait.
	Expect int
	// Boot increases with each start of the same ID. Each start is one incarnation of the node.
	Boot uint64
	// Started is the node's start time by its own clock, in Unix milliseconds. It serves only to decide
	// which of two conflicting nodes came first.
	Started uint64
	// Returning means that the node has not yet ruled out that another incarnation of its ID is running.
	// Until then, it does not replace a live one.
	Returning bool
	// Memory means that the node keeps its data in memory, so it cannot come back once it is gone.
	Memory bool
	// Attended means that an operator looks after the node, so it is expected back after a stop.
	Attended bool
	// Full means that the node's disk is full.
	Full bool
	// Yields means that the node is the only member of its ring, holds no data, and is willing to join the
	// ring of its seeds instead.
	Yields bool
	// Lag is the node's self-reported network or disk latency.
	Lag Lag
	// Zone is the availability zone in the node's settings, or empty. Placement uses the zones in the ring's
	// configuration instead, which follow the settings by a ring change.
	Zone string

	// moves counts how often this incarnation has changed its GossipAddr. It travels in the listName.
	moves uint32
	scope scope
}

// sameIncarnation reports whether two nodes with the same ID are the same process.
func (n *Node) sameIncarnation(o *Node) bool { return n.Boot == o.Boot && n.Started == o.Started }

// movedFrom reports whether o, a node with the same ID, is the same process at a previous address.
func (n *Node) movedFrom(o *Node) bool { return n.sameIncarnation(o) && n.moves > o.moves }

// yieldsTo reports whether n must stop when n and o are two live incarnations of one ID. A returning
// incarnation yields to an established one. Of two returning ones, the one that started later yields.
// Otherwise the earlier incarnation yields, because the other nodes admitted the later one while it was
// unresponsive.
func (n *Node) yieldsTo(o *Node) bool {
	switch {
	case n.Returning != o.Returning:
		return n.Returning
	case n.Returning && n.Started != o.Started:
		return n.Started > o.Started
	case n.Boot != o.Boot:
		return n.Boot < o.Boot
	case n.Started != o.Started:
		return n.Started < o.Started
	}
	return n.GossipAddr > o.GossipAddr
}

// listName returns the node's name in memberlist. Each incarnation is a separate node there, so a restarted
// node is back immediately at any address, and stale gossip about its previous incarnation or about a copy
// cannot affect it. So is each address of an incarnation, because memberlist cannot change a node's address.
func (n *Node) listName() string {
	name := fmt.Sprintf("%s.%x.%x", n.ID.Node(), n.Boot, n.Started)
	if n.moves > 0 {
		name += fmt.Sprintf("+%x", n.moves)
	}
	return name
}

// movesOf returns the count of moves in a listName, or 0 if it has no valid one.
func movesOf(listName string) uint32 {
	_, count, found := strings.Cut(listName, "+")
	if !found {
		return 0
	}
	moves, err := strconv.ParseUint(count, 16, 32)
	if err != nil {
		return 0
	}
	return uint32(moves)
}

// outdatedVersion matches the releases before 0.7.0. Only its version tells 0.6.0 from 0.7.0, which has the same level.
var outdatedVersion = regexp.MustCompile(`^0\.[1-6]\.`)

// IsOutdated reports whether the node runs a release that cannot share a ring with this one. Gossip still admits it, so
// that the operator can be told.
func (n *Node) IsOutdated() bool { return outdatedVersion.MatchString(n.Version) }
