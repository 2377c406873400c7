package hosting

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/host/supervisor"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// partitioned is a store whose keys, sessions and fences can each lose their quorum.
type partitioned struct {
	*memory.Store
	keys, sessions, fences atomic.Bool
}

func refusal(refuse *atomic.Bool) error {
	if refuse.Load() {
		return backend.Errorf(backend.NoQuorum, "", "too few members")
	}
	return nil
}

func (c *partitioned) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if err := refusal(&c.keys); err != nil {
		return nil, err
	}
	return c.Store.Txn(ctx, ops)
}

func (c *partitioned) DestroySession(ctx context.Context, id string) error {
	if err := refusal(&c.sessions); err != nil {
		return err
	}
	return c.Store.DestroySession(ctx, id)
}

// Fence is the last step of acquiring a lock. When it fails, the keys lose their quorum too.
func (c *partitioned) Fence(ctx context.Context, f backend.Fence) error {
	if err := refusal(&c.fences); err != nil {
		c.keys.Store(true)
		return err
	}
	return c.Store.Fence(ctx, f)
}

// keeperBackend is a backend whose locks come from a locking.Keeper, as in nodes and plugins.
type keeperBackend struct {
	backend.Backend
	backend.Transactional
	backend.Watcher
	backend.Fencer
	keeper
}

type keeper interface {
	backend.Locker
	backend.Sessions
}

// overKeeper returns a store over c whose locks come from a locking.Keeper.
func overKeeper(t *testing.T, c *partitioned) *Store {
	k := locking.New(c, nil)
	s, err := New(keeperBackend{closeless{c}, c, c, c, k}, map[string]string{"timeout": "1s"}, nil)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, s.Close())
		k.Close()
	})
	return s
}

// A lock whose release fails is abandoned, and another host acquires it within the TTL. Hosts only log that
// error and drop the lock.
func TestLockThatIsNotReleased(t *testing.T) {
	for _, test := range []struct {
		name                string
		fenceFails, destroy bool
		within              time.Duration
	}{
		{"its session ends when the members are back", false, true, 2 * time.Second},
		{"its session ends by itself", false, false, backend.MinTTL},
		{"its fence fails before", true, true, 2 * time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &partitioned{Store: newMemory()}
				one, two := overKeeper(t, c), overKeeper(t, c)
				lock := one.NewLock("lock", "one")
				c.fences.Store(test.fenceFails)
				lost, err := lock.Lock(nil)
				if !test.fenceFails {
					require.NoError(t, err)
					c.keys.Store(true)
					c.sessions.Store(true)
					err = lock.Unlock()
					select {
					case <-lost:
					default:
						t.Error("Lost is open")
					}
					require.NoError(t, lock.Unlock(), "it is not held any more")
				}
				require.ErrorIs(t, err, backend.ErrUnknownOutcome, "the release goes on")
				require.ErrorContains(t, err, "so it was abandoned")

				c.keys.Store(false)
				c.fences.Store(false)
				c.sessions.Store(!test.destroy)
				healed, stop := time.Now(), make(chan struct{})
				defer time.AfterFunc(time.Minute, func() { close(stop) }).Stop()
				for _, l := range []*Lock{two.NewLock("lock", "two"), one.NewLock("lock", "again")} {
					got, err := l.Lock(stop)
					require.NoError(t, err)
					require.NotNil(t, got, "nobody gets the lock")
					require.Less(t, time.Since(healed), test.within+time.Second)
					require.NoError(t, l.Unlock())
				}
			})
		})
	}
}

// A plugin that dies after acquiring the lock but before fencing leaves the lock held by its session. The
// next plugin destroys that session, so the host need not wait for the TTL.
func TestPluginDiesBeforeTheFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &partitioned{Store: newMemory()}
		first, next := locking.New(c, nil), locking.New(c, nil)
		defer next.Close()
		d := &dying{partitioned: c}
		type plugin struct {
			keeperBackend
			mortal
		}
		old := plugin{keeperBackend{closeless{c}, c, c, d, first}, newMortal()}
		s := supervisedStore(t, old, supervisor.Config{Start: func(context.Context) (supervisor.Process, error) {
			return plugin{keeperBackend{closeless{c}, c, c, c, next}, newMortal()}, nil
		}})
		d.die = func() {
			first.Close()
			close(old.mortal)
		}
		began := time.Now()
		l := s.NewLock("lock", "me")
		lost, err := l.Lock(nil)
		require.NoError(t, err)
		require.NotNil(t, lost)
		require.Less(t, time.Since(began), 2*time.Second)
		require.NoError(t, l.Unlock())
		require.NoError(t, s.Close())
	})
}

// dying simulates a plugin that dies when Fence is called.
type dying struct {
	*partitioned
	die func()
}

func (d *dying) Fence(context.Context, backend.Fence) error {
	d.die()
	return backend.Errorf(backend.Closed, "", "the plugin's process is gone")
}
