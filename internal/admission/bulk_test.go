package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/bulk"
)

func newBulkGate(roundTrip time.Duration) *BulkGate {
	return NewBulkGate(func() time.Duration { return roundTrip })
}

// enterBulk admits a write, and returns how long it had to wait.
func enterBulk(t *testing.T, g *BulkGate, bytes int) (leave func(), waited time.Duration) {
	t.Helper()
	began := time.Now()
	leave, err := g.Enter(t.Context(), "k", bytes)
	require.NoError(t, err)
	return leave, time.Since(began)
}

func TestBulkWritesShareAWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newBulkGate(0)
		for range 8 {
			leave, waited := enterBulk(t, g, bulkWindow/8)
			require.Zero(t, waited)
			time.AfterFunc(bulkTarget, leave)
		}
		_, waited := enterBulk(t, g, bulk.Size-1)
		require.Zero(t, waited, "a small write passes a full window")
		_, waited = enterBulk(t, g, 2*bulkWindow)
		require.Equal(t, bulkTarget, waited, "a write that exceeds the window runs alone")
		_, waited = enterBulk(t, g, bulk.Size)
		require.Equal(t, bulkLease, waited, "a write that hangs gives its part up")
	})
}

func TestBulkGatePausesAfterSlowWritesThatCompete(t *testing.T) {
	const excess = 100 * time.Millisecond
	const took, least, most = bulkTarget + excess, minBulkPause * excess, maxBulkPause * excess
	for name, c := range map[string]struct {
		roundTrip, took time.Duration
		isQueued        bool
		others          int           // the size of another node's write
		least, most     time.Duration // of the pause
	}{
		"a lone writer":            {took: took},
		"a queue":                  {took: took, isQueued: true, least: least, most: most},
		"another node":             {took: took, others: bulk.Size, least: least, most: most},
		"its small writes":         {took: took, others: bulk.Size - 1},
		"a quick write":            {took: bulkTarget, isQueued: true},
		"distant members":          {roundTrip: excess / bulkTrips, took: took, isQueued: true},
		"a write that nearly hung": {took: bulkLease - time.Second, isQueued: true, least: minBulkPause * maxBulkExcess, most: maxBulkPause * maxBulkExcess},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, began := newBulkGate(c.roundTrip), time.Now()
				leave, _ := enterBulk(t, g, bulkWindow)
				g.ObserveOther(c.others)
				if c.isQueued {
					time.AfterFunc(c.took, leave)
				} else {
					<-time.After(c.took)
					leave()
				}
				leave, _ = enterBulk(t, g, bulkWindow)
				leave()
				pause := time.Since(began) - c.took
				require.GreaterOrEqual(t, pause, c.least)
				require.LessOrEqual(t, pause, c.most)
			})
		})
	}
}

func TestBulkWriteIsShedWhileItHasTimeLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newBulkGate(0), time.Now()
		leave, _ := enterBulk(t, g, bulkWindow)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err := g.Enter(ctx, "k", bulk.Size)
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.Equal(t, time.Second, time.Since(began))

		g.waiting.Add(MaxWaiting)
		_, err = g.Enter(t.Context(), "k", bulk.Size)
		require.ErrorIs(t, err, backend.ErrNotReady)
		g.waiting.Add(-MaxWaiting)
		leave()
		_, waited := enterBulk(t, g, bulkWindow)
		require.Zero(t, waited, "the writes that were shed hold nothing")
	})
}
