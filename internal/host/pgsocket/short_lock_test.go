package pgsocket

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// An isolatedRing renews no session and reports no change once it is isolated, so an agent has only its clock to go by.
type isolatedRing struct {
	*memory.Store
	isolated atomic.Bool
}

// hold blocks for as long as ctx lasts if the ring is isolated, and otherwise returns err.
func (r *isolatedRing) hold(ctx context.Context, err error) error {
	if !r.isolated.Load() {
		return err
	}
	<-ctx.Done()
	return backend.Errorf(backend.NoQuorum, "", "isolated: %w", ctx.Err())
}

func (r *isolatedRing) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	if err := r.hold(ctx, nil); err != nil {
		return nil, err
	}
	return r.Store.RenewSession(ctx, id)
}

func (r *isolatedRing) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	index, err := r.Store.Watch(ctx, q)
	return index, r.hold(ctx, err)
}

func (r *isolatedRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	changes, err := r.Store.Changes(ctx, q)
	return changes, r.hold(ctx, err)
}

// startWithShortLock is startActive with the shortest TTL.
func startWithShortLock(t *testing.T, ring Node, product string) *server {
	a := startAgent(t, ring)
	a.stop()
	a.cfg.Stanza = map[string]string{"session_ttl": backend.MinFencedTTL.String()}
	a.start()
	s := campaign(a, a.startHost(product))
	<-s.active
	return s
}

// A host renews less often than the ring's lock needs.
func TestShortLockOutlastsTheRenewalsOfItsHost(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startWithShortLock(t, newRing(t), product)
		sleep(t.Context(), 3*hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

// A short lock can expire before the host's first renewal, so that the host cannot be told.
func TestShortLockIsLostBeforeTheHostAsks(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := &isolatedRing{Store: newRing(t)}
		old := startWithShortLock(t, ring, product)
		began := time.Now()
		require.NoError(t, old.Put(t.Context(), "key", []byte("old")))
		ring.isolated.Store(true)

		next := startActive(t, ring.Store, product)
		require.Less(t, time.Since(began), backend.MinFencedTTL+prompt)
		require.NoError(t, next.Put(t.Context(), "key", []byte("new")))
		select {
		case <-old.lost:
			t.Fatal("the host has been told already, so the test proves nothing")
		default:
		}
		value, _, err := old.Get(t.Context(), "key")
		require.NoError(t, err)
		require.Equal(t, "new", string(value))
		require.ErrorContains(t, old.Put(t.Context(), "key", []byte("late")), context.Canceled.Error())
		require.Equal(t, "new", stored(t, ring, "key"))

		<-old.lost
		require.LessOrEqual(t, time.Since(began), renewInterval)
	})
}
