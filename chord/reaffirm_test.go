package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/sim/simnet"
)

// TestReaffirmOverridesAWriteAtOneOwner leaves a write at a member that is down while the others confirm the old value.
func TestReaffirmOverridesAWriteAtOneOwner(t *testing.T) {
	for want, confirm := range map[string]func(t *testing.T, n *Instance){
		"new": func(t *testing.T, n *Instance) { require.Equal(t, "old", get(t, n.Node(), "undone")) },
		"old": func(t *testing.T, n *Instance) { require.NoError(t, n.Reaffirm(within(t, time.Minute), "undone")) },
	} {
		t.Run(want, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) {
				nodes, configs := startFixedRing(t)
				for range 3 { // The member then holds the promises for its next write.
					put(t, nodes[0].Node(), "undone", "old")
				}
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, false })
				_, err := nodes[0].Put(within(t, 20*time.Millisecond), "undone", []byte("new"), backend.PutOptions{})
				require.ErrorIs(t, err, backend.ErrUnknownOutcome)
				stopInstances(t, nodes...)
				ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return ringtest.LinkDelay, true })

				nodes[1], nodes[2] = startInstance(t, configs[1]), startInstance(t, configs[2])
				waitReady(t, nodes[1].Node())
				confirm(t, nodes[1])
				nodes[0] = startInstance(t, configs[0])
				requireRingIntact(t, nodes)
				stopInstances(t, nodes[2])
				require.Equal(t, want, get(t, nodes[0].Node(), "undone"))
			})
		})
	}
}
