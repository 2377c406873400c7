package membership

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// attachOlder makes a member answer as 0.4.0 does: its progress says nothing about damage, and its probe has a flag.
func attachOlder(base *ringtest.Node, damaged *atomic.Bool) *node {
	core.HandleCall(base.Core, core.CallProgress, func(context.Context, *[]byte) (*ProgressReply, error) {
		return &ProgressReply{Epoch: 1, Clean: true}, nil
	})
	base.Core.Mesh.HandleCall(core.CallProbe, func(context.Context, ring.Node, mesh.Decoder) (any, error) {
		if damaged.Load() {
			return []byte{1}, nil
		}
		return []byte{0}, nil
	})
	return &node{Node: base}
}

func TestForcedRemovalRefusesAnOlderSurvivorThatCannotFinish(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		var damaged atomic.Bool
		nodes := ringtest.Open(t, ringtest.Options{Members: 3}, func(base *ringtest.Node) *node {
			if base.Core.Name == "m1" {
				return attachOlder(base, &damaged)
			}
			return attach(base)
		})
		n, lost := nodes[0], []ring.ID{nodes[2].Core.ID}
		require.NoError(t, nodes[2].Close())
		remove := func(confirmed bool) (*backend.RemoveReport, error) {
			return n.membership.forceRemove(ringtest.Within(t, ringtest.Timeout), n.Core.State(), lost, confirmed, &backend.RemoveReport{})
		}
		report, err := remove(false)
		require.NoError(t, err, "an intact member may run the older version")
		require.Empty(t, report.Missing)

		damaged.Store(true)
		for _, confirmed := range []bool{false, true} {
			_, err = remove(confirmed)
			require.ErrorContains(t, err, `"m1" has damaged data`)
			require.ErrorContains(t, err, "Upgrade that member first. Nothing was changed")
		}

		damaged.Store(false)
		require.NoError(t, nodes[1].Core.Gossip.SetFull(true))
		require.NoError(t, core.Sleep(t.Context(), 5*time.Second))
		_, err = remove(true)
		require.ErrorContains(t, err, `"m1" has a full disk`)
		require.EqualValues(t, 1, n.Core.State().Placement.Configuration().Epoch)
	})
}
