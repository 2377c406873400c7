package chord

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// With an owner down, each vote needs a status, which members that have already paused would not accept.
func TestSnapshotOfALargeRingDuringVotes(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRingWithLatency(t, 20, 10*time.Millisecond, func(*Config) {})
		owner := func(n *Node) bool { return n.core.State().Placement.Owns(n.core.ID, "lock") }
		closeAndAwaitDead(t, nodes[0], nodes[2+slices.IndexFunc(nodes[2:], owner)])
		var count atomic.Int64
		for range 4 {
			keepCalling(t, func(ctx context.Context) {
				_, _ = nodes[0].Txn(ctx, append(setOps("v", fmt.Sprint(count.Add(1))), backend.TxnOp{Verb: backend.VerbCheckNotExists, Key: "lock"}))
			})
			<-time.After(15 * time.Millisecond)
		}
		for range 3 {
			require.NoError(t, nodes[1].ReadInstant(within(t, testTimeout), func(ringadmin.Instance) error { return nil }))
			<-time.After(130 * time.Millisecond)
		}
	})
}
