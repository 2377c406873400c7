package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// full returns a gate whose slots are all taken.
func full(t *testing.T) (g *Gate, passes []*Pass) {
	g = &Gate{}
	for range MaxConcurrent {
		p, err := g.Enter(t.Context(), "k")
		require.NoError(t, err)
		passes = append(passes, p)
	}
	return g, passes
}

// runThrough enters the gate with a timeout, runs work, and leaves.
func runThrough(ctx context.Context, g *Gate, within time.Duration, work func()) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	p, err := g.Enter(ctx, "k")
	if err == nil {
		work()
		p.Leave()
	}
	return err
}

// TestTenfoldOverload offers ten times the load that a machine with a capacity of 2,000 operations per
// second can serve.
func TestTenfoldOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const each, callers = time.Second / 2000, 60_000
		var g Gate
		var wg sync.WaitGroup
		var done, rejectedLate atomic.Int64
		machine, start := make(chan struct{}, 1), time.Now()
		for range callers {
			<-time.After(each / 10)
			wg.Go(func() {
				came := time.Now()
				err := runThrough(t.Context(), &g, time.Second, func() {
					machine <- struct{}{}
					<-time.After(each)
					<-machine
					done.Add(1)
				})
				assert.Less(t, time.Since(came), 500*time.Millisecond)
				if err != nil && time.Since(came) > 0 && came.Sub(start) > time.Second {
					rejectedLate.Add(1)
				}
			})
		}
		wg.Wait()
		require.InEpsilon(t, int64(time.Since(start)/each), done.Load(), 0.01, "the machine is never idle")
		require.Zero(t, rejectedLate.Load(), "rejections are immediate once the latency is known")
	})
}

func TestBurstWaitsUpToTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, passes := full(t)
		var wg sync.WaitGroup
		for range MaxWaiting {
			wg.Go(func() { assert.NoError(t, runThrough(t.Context(), g, time.Minute, func() {})) })
		}
		synctest.Wait()
		_, err := g.Enter(t.Context(), "k")
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.ErrorContains(t, err, "try again")
		passes[0].Leave()
		wg.Wait()
	})
}

func TestStuckOperationsLoseTheirSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, stuck := full(t)
		came := time.Now()
		_, err := g.Enter(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, slotLease, time.Since(came))
		for _, p := range stuck {
			p.Leave()
		}
		synctest.Wait()
		require.Equal(t, 1, g.running.Len())
	})
}

func TestNoAdmissionNearTheDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, _ := full(t)
		err := runThrough(t.Context(), g, time.Millisecond, t.Fail)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Zero(t, g.waiting.Len())
		require.ErrorIs(t, runThrough(t.Context(), g, slotLease*5/2, t.Fail), backend.ErrNotReady)
		synctest.Wait()
		require.Zero(t, g.running.Len())
	})
}
