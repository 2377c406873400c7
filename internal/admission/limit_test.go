package admission

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A server does its operations in order, including those whose callers have given up, as the members do with votes.
type server struct {
	mu   sync.Mutex
	each time.Duration
	free time.Time
}

// latency queues an operation, and returns how long it will take.
func (s *server) latency() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = time.Now().Add(max(time.Until(s.free), 0) + s.each)
	return time.Until(s.free)
}

func (s *server) setCost(each time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.each = each
}

type outcomes struct{ done, rejected, timedOut int64 }

// offer has callers repeat an operation for a period. They begin a millisecond apart, and back off after a failure.
func offer(g *Gate, callers int, period, timeout time.Duration, latency func() time.Duration) outcomes {
	var done, rejected, timedOut atomic.Int64
	var wg sync.WaitGroup
	end := time.Now().Add(period)
	for i := range callers {
		wg.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(i)))
			<-time.After(time.Duration(i) * time.Millisecond)
			for time.Now().Before(end) {
				outcome, deadline := &rejected, time.Now().Add(timeout)
				_ = runThrough(context.Background(), g, timeout, func() { // A rejection leaves outcome as it is.
					took, left := latency(), time.Until(deadline)
					<-time.After(min(took, left))
					outcome = &done
					if took > left {
						outcome = &timedOut
					}
				})
				outcome.Add(1)
				if outcome != &done {
					<-time.After(timeout/2 + time.Duration(random.Int64N(int64(timeout))))
				}
			}
		})
	}
	wg.Wait()
	return outcomes{done.Load(), rejected.Load(), timedOut.Load()}
}

func constant(latency time.Duration) func() time.Duration {
	return func() time.Duration { return latency }
}

func requireFullLimit(t *testing.T, g *Gate) {
	t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	require.Equal(t, MaxConcurrent, g.limiter.slots())
}

// The node's own CPU is idle, as it is if the bottleneck is a disk, one goroutine or another member.
func TestOverloadIsShedBeforeItTimesOut(t *testing.T) {
	const each, period = 4 * time.Millisecond, 10 * time.Second
	for _, perTimeout := range []time.Duration{100, 300, 500} {
		synctest.Test(t, func(t *testing.T) {
			var g Gate
			s := &server{each: each}
			onset := offer(&g, 600, period, perTimeout*each, s.latency)
			require.Less(t, onset.timedOut, int64(MaxConcurrent+2*maxSample), "only those admitted before the first sign")
			got := offer(&g, 600, period, perTimeout*each, s.latency)
			require.Greater(t, got.done, int64(period/each)*9/10)
			require.Less(t, got.timedOut, got.done/100)
			<-time.After(4 * calmPeriod)
			requireFullLimit(t, &g)
		})
	}
}

func TestLimitFollowsASuddenLossOfCapacity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout, slow, period = 600 * time.Millisecond, 10 * time.Millisecond, 10 * time.Second
		var g Gate
		s := &server{each: slow / 5}
		time.AfterFunc(period/2, func() { s.setCost(slow) })
		offer(&g, 300, period, timeout, s.latency)
		got := offer(&g, 300, period, timeout, s.latency)
		require.Greater(t, got.done, int64(period/slow)*9/10)
		require.Less(t, got.timedOut, got.done/100)
	})
}

func TestSlowOperationsAreNotShedWithoutOverload(t *testing.T) {
	for name, c := range map[string]struct {
		callers                 int
		before, latency, within time.Duration
	}{
		"owners are far away":            {200, 400 * time.Millisecond, 400 * time.Millisecond, time.Second},
		"owners are down":                {200, time.Millisecond, time.Hour, time.Second},
		"a few callers have less time":   {minSlots, time.Millisecond, 400 * time.Millisecond, time.Second},
		"operations have plenty of time": {200, time.Millisecond, 200 * time.Millisecond, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var g Gate
			offer(&g, 1, 2*maxSample*c.before, c.within, constant(c.before))
			require.Zero(t, offer(&g, c.callers, 10*c.within, c.within, constant(c.latency)).rejected, name)
			requireFullLimit(t, &g)
		})
	}
}

func TestReductionThatDoesNotHelpIsUndone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g Gate
		offer(&g, 1, time.Second, time.Second, constant(10*time.Millisecond))
		distant := constant(400 * time.Millisecond)
		require.NotZero(t, offer(&g, 200, 2*calmPeriod, time.Second, distant).rejected)
		require.Zero(t, offer(&g, 200, time.Minute, time.Second, distant).rejected)
	})
}
