package repair

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// A node may stop while cells are in flight.
func TestAdoptCellsOnClosedShard(t *testing.T) {
	n := openRing(t, 1)[0]
	st := n.Core.State()
	cells := []transfer.Offer{{Key: "k"}}
	n.Replica.Driver("k").Close()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	outcomes, err := n.repair.AdoptCells(canceled, st, cells)
	require.NoError(t, err)
	require.Equal(t, []register.Outcome{register.Unknown}, outcomes)

	require.NoError(t, n.Close())
	_, err = n.repair.AdoptCells(t.Context(), st, cells)
	require.ErrorIs(t, err, context.Canceled)
}

// Outcomes are returned in the order of the cells, whichever shards they belong to.
func TestEachCellHasItsOutcome(t *testing.T) {
	n := openRing(t, 1)[0]
	var cells []transfer.Offer
	var want []register.Outcome
	for i := range 200 {
		c, outcome := transfer.Offer{Key: fmt.Sprint("k", i), Chosen: true}, register.Refused // no ring change is in progress
		if i%3 == 0 {
			c.Cell.Accepted.Time, outcome = register.MaxTime, register.Drifted
		}
		cells, want = append(cells, c), append(want, outcome)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, ctx := range []context.Context{t.Context(), canceled} {
		got, err := n.repair.AdoptCells(ctx, n.Core.State(), cells)
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// Without a quorum, adopting a cell that conflicts with a promise times out and leaves nothing pending in
// the shard.
func TestAdoptWithoutQuorumTimesOut(t *testing.T) {
	nodes := openRing(t, 3)
	nodes[0].Put(t, "k", "v")
	awaitInSync(t, nodes, []string{"k"})
	g := nodes[0].Core.State().Placement.Group("k")
	owner, other, gone := nodeOf(nodes, g.Owner(1)), nodeOf(nodes, g.Owner(2)), nodeOf(nodes, g.Owner(0))
	cell, _, err := owner.Core.Store.Load("k")
	require.NoError(t, err)
	d := owner.Replica.Driver("k")
	// Promise a higher ballot, and then stop the owners that are needed to settle the key.
	higher := register.Ballot{Time: cell.Accepted.Time + 1<<20, Node: 9}
	d.Apply(func(shard *register.Shard, now register.Now) {
		shard.Step(now, 9, &register.Message{Kind: register.MsgPrepare, Key: "k", Epoch: 1, Round: 1, Time: higher.Time, Ballot: higher})
	})
	ringtest.DropCells(t, owner.Core, []string{"k"})
	require.NoError(t, gone.Close())
	require.NoError(t, other.Close())
	outcomes, err := owner.repair.adoptEncoded(ringtest.Within(t, 200*time.Millisecond), owner.Core.State(), []string{"k"}, [][]byte{register.AppendCell(nil, &cell)})
	require.NoError(t, err)
	require.Equal(t, []register.Outcome{register.NoQuorum}, outcomes)
	require.NotSame(t, owner.Replica.Driver(core.RingKey), d, "the ring key's shard is sometimes busy with reads")
	busy := 0
	d.ApplyAndWait(func(shard *register.Shard, _ register.Now) { busy = shard.Busy() })
	require.Zero(t, busy+d.Waiting())
}
