package gossip

import (
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
)

// profile is a set of timings for one kind of network. The distance adds to its timeouts; see distance.go.
type profile struct {
	list   *memberlist.Config
	rejoin time.Duration
	// grace is how long other nodes may keep mentioning an unresponsive rival before it counts as alive.
	grace time.Duration
	// blockFor is how long packets to a node that moved to another ring are dropped.
	blockFor time.Duration
}

// newProfile returns the named profile.
//
// By memberlist's formula, a stopped node is declared dead SuspicionMult * max(1, log10 N) * ProbeInterval
// after it was first suspected if enough other nodes confirm, and SuspicionMaxTimeoutMult times later if
// none does. For the local profile and up to ten nodes, that is 1 s and 4 s.
//
// Compression is off. IDs do not compress, and memberlist creates a new compressor for each packet, which
// costs more than all other processing combined.
func newProfile(name string, loopback bool) (profile, error) {
	if name == "" {
		name = "lan"
		if loopback {
			name = "local"
		}
	}
	switch name {
	case "local":
		c := uncompressed(memberlist.DefaultLocalConfig())
		c.TCPTimeout = 2 * time.Second
		c.IndirectChecks = 2
		c.RetransmitMult = 4
		c.SuspicionMult = 5
		c.SuspicionMaxTimeoutMult = 4
		c.AwarenessMaxMultiplier = 4
		c.PushPullInterval = 3 * time.Second
		c.ProbeInterval = 200 * time.Millisecond
		c.ProbeTimeout = 100 * time.Millisecond
		c.GossipInterval = 100 * time.Millisecond
		return profile{list: c, rejoin: time.Second, grace: 15 * time.Second, blockFor: 30 * time.Second}, nil
	case "lan":
		c := uncompressed(memberlist.DefaultLANConfig())
		// When thirty nodes start at once, one occasionally misses another's announcement and learns of it
		// only in a push/pull.
		c.PushPullInterval = 10 * time.Second
		// Keep the default message rate, but align the interval with the node's other periodic work.
		c.GossipInterval, c.GossipNodes = 500*time.Millisecond, 8
		return profile{list: c, rejoin: 15 * time.Second, grace: 3 * time.Minute, blockFor: 3 * time.Minute}, nil
	case "wan":
		return profile{list: uncompressed(memberlist.DefaultWANConfig()), rejoin: 30 * time.Second, grace: 15 * time.Minute, blockFor: 10 * time.Minute}, nil
	}
	return profile{}, fmt.Errorf(`invalid gossip profile %q, must be "local", "lan" or "wan"`, name)
}

func uncompressed(c *memberlist.Config) *memberlist.Config {
	c.EnableCompression = false
	return c
}
