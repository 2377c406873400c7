package pgsocket

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// A host that was paused while its agent restarted may find the lock free again, and no fence in its way.
func TestHolderFromBeforeARestartCannotWrite(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		initialize(t, ring)
		a := startAgent(t, ring)
		h := a.startHost(product)
		lock := h.NewLock(hostkeys.ActiveLock, "value")
		tryUntilGranted(t, lock)
		a.restart(h)

		require.ErrorContains(t, h.Put(t.Context(), "key", []byte("late")), context.Canceled.Error())
		require.ErrorContains(t, h.Delete(t.Context(), hostkeys.Keyring), context.Canceled.Error())
		renewed, err := lock.Renew(t.Context())
		require.NoError(t, err)
		require.False(t, renewed)
		require.Equal(t, "missing", stored(t, ring, "key"))

		<-campaign(a, h).active
		require.NoError(t, h.Put(t.Context(), "key", []byte("new")))
	})
}

func TestTransactionEndsWithItsTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		s := startActive(t, ring, hostsql.OpenBao)
		tx, err := s.Begin(t.Context(), false)
		require.NoError(t, err)
		require.NoError(t, s.lock.Unlock(t.Context()))
		<-campaign(s.agent, s.Host).active

		require.NoError(t, tx.Put(t.Context(), "key", []byte("late")))
		require.ErrorContains(t, tx.Commit(t.Context()), context.Canceled.Error())
		require.Equal(t, "missing", stored(t, ring, "key"))
	})
}

// A write that has passed its check must not be overtaken by the next term, whose fence the Store would give it.
func TestNextTermWaitsForWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.Vault)
		s.agent.Server.mu.Lock()
		h, term := s.agent.host, s.agent.host.term
		s.agent.Server.mu.Unlock()
		proceed, done := make(chan struct{}), make(chan error)
		go func() {
			done <- h.write(t.Context(), term, false, func() error {
				<-proceed
				return nil
			})
		}()
		synctest.Wait()
		require.NoError(t, s.lock.Unlock(t.Context()))
		next := campaign(s.agent, s.Host)
		sleep(t.Context(), hostTTL)
		require.Equal(t, ringadmin.HostConnected, s.agent.state())

		close(proceed)
		require.NoError(t, <-done)
		<-next.active
	})
}

func TestSecondInitializationDestroysNothing(t *testing.T) {
	for name, restart := range map[string]bool{"same agent": false, "restarted agent": true} {
		t.Run(name, func(t *testing.T) {
			forBothHosts(t, func(t *testing.T, product string) {
				ring := newRing(t)
				a := startAgent(t, ring)
				h := a.startHost(product)
				names, err := h.List(t.Context(), "core/")
				require.NoError(t, err)
				require.Empty(t, names)
				if restart {
					a.restart(h)
				}
				initialize(t, ring)

				require.Error(t, h.Put(t.Context(), hostkeys.Keyring, []byte("second")))
				require.Equal(t, "first", stored(t, ring, hostkeys.Keyring))
			})
		})
	}
}

func TestInitializationAfterARestart(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		a := startAgent(t, newRing(t))
		h := a.startHost(product)
		a.restart(h)
		for _, key := range []string{hostkeys.Keyring, "core/mounts", "sys/token/id"} {
			require.NoError(t, h.Put(t.Context(), key, []byte("first")))
		}
	})
}

func TestNoWriteBesideAnActiveServer(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		startActive(t, ring, product)
		h := startAgent(t, ring).startHost(product)
		require.ErrorContains(t, h.Put(t.Context(), "key", nil), "another server is active")
	})
}

// A confinedRing fails the test if a listing or the change feed goes beyond the prefix.
type confinedRing struct {
	*memory.Store
	t *testing.T
}

func (r confinedRing) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if !strings.HasPrefix(q.Prefix, testPrefix) {
		r.t.Errorf("listed %q", q.Prefix)
	}
	return r.Store.List(ctx, q)
}

func (r confinedRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if q.Prefix != testPrefix {
		r.t.Errorf("followed %q", q.Prefix)
	}
	return r.Store.Changes(ctx, q)
}

func TestClustersShareARing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		first := startActive(t, confinedRing{ring, t}, hostsql.OpenBao)
		other := &agent{t: t, cfg: first.agent.cfg}
		relay := newRelay(t)
		other.cfg.Node, other.cfg.Prefix, other.cfg.Agent, other.cfg.Relay = ring, "other/", relay.name, relay
		other.start()
		t.Cleanup(other.stop)
		second := campaign(other, other.startHost(hostsql.OpenBao))
		<-second.active

		for _, key := range []string{"a", "b/c", "d"} {
			require.NoError(t, first.Put(t.Context(), key, []byte("first")))
		}
		require.NoError(t, second.Put(t.Context(), "a", []byte("second")))
		require.NoError(t, second.Put(t.Context(), "z", nil))
		_, err := ring.Put(t.Context(), testPrefix+"foreign", nil, backend.PutOptions{})
		require.NoError(t, err)
		sleep(t.Context(), renewInterval)

		standby := startAgent(t, ring).startHost(hostsql.OpenBao)
		for _, h := range []interface {
			ListPage(context.Context, string, string, int) ([]string, error)
		}{first, standby} {
			names, err := h.ListPage(t.Context(), "", "a", 4)
			require.NoError(t, err)
			require.Equal(t, []string{"b/", "core/", "d", "foreign"}, names)
		}
		require.Equal(t, "first", stored(t, ring, "a"))
	})
}
