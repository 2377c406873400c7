package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// TestDistantMembers checks that nodes measure their distance, and that a listing from a consistent cut
// succeeds although a round trip is longer than the members' usual pause.
func TestDistantMembers(t *testing.T) { ringtest.Virtual(t, testDistantMembers) }

func testDistantMembers(t *testing.T) {
	const oneWay = 60 * time.Millisecond
	nodes := openRingWithLatency(t, 3, oneWay, func(*Config) {})
	for _, n := range nodes {
		eventually(t, func() bool { return n.core.Peers.RoundTrips().Majority >= 2*oneWay }, "the node measures the round trip")
	}
	put(t, nodes[0], "p/k", "v")
	ctx := within(t, testTimeout)
	var names []string
	var err error
	for err = backend.ErrNotReady; backend.CodeOf(err) == backend.NotReady && ctx.Err() == nil; {
		err = nodes[1].ListStream(ctx, "p/", false, func(walk extension.ListWalk) error {
			names = nil
			_, err := walk(func(it *backend.ListItem) error {
				names = append(names, it.Name)
				return nil
			})
			return err
		})
	}
	require.NoError(t, err)
	require.Equal(t, []string{"p/k"}, names)
}
