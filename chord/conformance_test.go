package chord

import (
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/backendtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// conformanceOptions requires every capability and allows a TTL to expire late. An owner waits an extra
// 1/64 of the TTL and then until its next check. Only the cases that wait for a TTL run in virtual time.
var conformanceOptions = backendtest.Options{Must: backend.KnownCapabilities, Patience: 5 * time.Second, Virtual: ringtest.Virtual}

func TestRingConformance(t *testing.T) {
	rings := []struct {
		name string
		open func(t *testing.T) backend.Backend
	}{
		{"a client of three members", func(t *testing.T) backend.Backend {
			// On a busy machine, the profile for loopback can declare a node dead, which loses the replies to forwarded
			// transactions.
			members := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.MaxValueSize, cfg.GossipProfile = largestValue, "lan" })
			client := openNode(t, Config{Name: "client", Role: RoleClient, GossipProfile: "lan", Seeds: []string{members[0].GossipAddr()}, MaxValueSize: largestValue})
			waitReady(t, client)
			return newInstance(client)
		}},
		{"one member", func(t *testing.T) backend.Backend { return newInstance(openRing(t, 1)[0]) }},
		{"five members", func(t *testing.T) backend.Backend {
			return newInstance(openMembers(t, 5, 5, func(_ int, cfg *Config) { cfg.MaxValueSize = largestValue })[3])
		}},
	}
	if testing.Short() {
		rings = rings[:1] // its calls pass through a client and through members
	}
	for _, ring := range rings {
		t.Run(ring.name, func(t *testing.T) {
			t.Parallel()
			backendtest.RunWith(t, ring.open, conformanceOptions)
		})
	}
}
