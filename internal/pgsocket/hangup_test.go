package pgsocket

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// A slowWritesRing counts its puts, and holds them back until proceed is closed.
type slowWritesRing struct {
	*memory.Store
	proceed chan struct{}
	puts    atomic.Int64
}

func (r *slowWritesRing) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	r.puts.Add(1)
	select {
	case <-r.proceed:
	case <-ctx.Done():
	}
	return r.Store.Put(ctx, key, value, opts)
}

// The driver replaces the connection of a canceled write, while the agent still waits for that write's outcome.
func TestAbandonedWritesLeaveRoomForOtherRequests(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := &slowWritesRing{Store: newRing(t), proceed: make(chan struct{})}
		s := startActive(t, ring, product)
		limit := s.agent.cfg.MaxConns
		const clients = 8
		for round := range 2 * limit / clients {
			var writing sync.WaitGroup
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			for i := range clients {
				writing.Go(func() { _ = s.Put(ctx, fmt.Sprint(round, "/", i), nil) }) // It times out.
			}
			writing.Wait()
			cancel()
			synctest.Wait()
			s.DB.SetMaxIdleConns(0) // A busy host has none.
			_, err := s.List(t.Context(), "folder/")
			require.NoError(t, err)
		}
		require.Equal(t, backend.HostActive, s.agent.state())
		require.EqualValues(t, limit, ring.puts.Load(), "abandoned writes take memory, so they need a bound")

		close(ring.proceed)
		synctest.Wait()
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

// The driver opens a new connection before it has closed the one that it replaces.
func TestConnectionWaitsForItsPredecessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startAgent(t, newRing(t))
		var last *client
		for range a.cfg.MaxConns {
			last = connect(t, a)
		}
		time.AfterFunc(2*watchDelay, func() { _ = last.Close() })
		connect(t, a)
	})
}
