package replica_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// NoQuorum promises that nothing was changed. A write that is canceled after another owner may have accepted it
// must report an unknown outcome instead.
func TestCanceledWriteHasUnknownOutcome(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(n *ringtest.Node) *ringtest.Node { return n })
		nodes[0].Put(t, "k", "old")
		ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) { return 20 * time.Millisecond, true })

		ctx, cancel := context.WithCancel(ringtest.Within(t, ringtest.Timeout))
		defer cancel()
		failed := make(chan error, 1)
		go func() {
			_, err := nodes[0].Replica.Propose(ctx, "k", register.Change{Kind: register.Put, Data: []byte("new")})
			failed <- err
		}()
		ringtest.Eventually(t, func() bool {
			cell, _, err := nodes[1].Core.Store.Load("k")
			return err == nil && string(cell.Value.Data) == "new"
		}, "another owner accepts the write")
		cancel() // The replies are still on their way.

		err := <-failed
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, backend.UnknownOutcome, backend.CodeOf(err))
		require.Equal(t, "new", nodes[1].Get(t, "k"))
	})
}
