package membership

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// All lanes hit large values at once. Together the values exceed the mesh's queue for a peer, so the lanes
// must fetch them one at a time.
func TestLanesTakeLargeValuesInTurn(t *testing.T) {
	nodes := openRing(t, 2)
	keys, value := ringtest.Keys("large/", repair.IdleLanes), strings.Repeat("v", 6<<20)
	for _, key := range keys {
		nodes[0].Put(t, key, value)
	}
	s := &keyCopier{reconfigurer: nodes[1].membership, st: nodes[1].Core.State(), ctx: ringtest.Within(t, ringtest.Timeout)}
	s.idle.Store(true)
	require.NoError(t, core.ForEach(len(keys), func(i int) error {
		cells, err := s.Cells(nodes[0].Core.ID.Node(), keys[i:])
		if err == nil && string(cells[0].Value.Data) != value {
			err = errors.New("fetched the wrong value")
		}
		return err
	}))
	require.Zero(t, nodes[0].Core.Mesh.Stats().RepliesDropped)
}

// A copy resumes only its own checkpoint. In another ring change, the member may gain keys below it.
func TestCheckpointBelongsToItsEpoch(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n := openRing(t, 1)[0]
		copierIn := func(epoch uint64) *keyCopier {
			conf := *n.Core.State().Placement.Configuration()
			conf.Epoch = epoch
			return &keyCopier{reconfigurer: n.membership, st: n.Core.NewState(&conf)}
		}
		reached := transfer.Progress{After: "k", Bound: 7, Part: 0.5}
		copierIn(2).Checkpoint(reached)
		require.Equal(t, reached, copierIn(2).loadCheckpoint())
		require.Zero(t, copierIn(4).loadCheckpoint())
	})
}

func TestCopyStopsSleepingWhenItChasesWriters(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n := openRing(t, 1)[0]
		s := &keyCopier{reconfigurer: n.membership, st: n.Core.State(), ctx: t.Context(), pacer: newPacer(new(atomic.Int64))}
		sleepAt := func(part float64) time.Duration {
			s.Checkpoint(transfer.Progress{Part: part})
			began := time.Now()
			s.pacer.since = began.Add(-time.Second)
			require.NoError(t, s.throttle())
			return time.Since(began)
		}
		require.Equal(t, maxSleep, sleepAt(0.99))
		require.Zero(t, sleepAt(1))
	})
}
