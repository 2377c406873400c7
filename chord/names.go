package chord

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// An ID identifies a node. A member's lasts as long as its data directory.
type ID = ring.ID

// A Peer is what another node claims to be when it connects; see Config.Vouches.
type Peer = mesh.Peer

// TimeOf returns the ring's time at which it issued an index or a fencing token.
func TimeOf(index uint64) time.Time { return register.TimeOf(index) }
