package pgsocket

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// prompt is less than any timer of the lock, or of a host.
const prompt = pollInterval / 2

func TestKilledHostIsReplacedAtOnce(t *testing.T) {
	for name, age := range map[string]time.Duration{"before the first renewal": 0, "during a renewal": renewInterval} {
		t.Run(name, func(t *testing.T) {
			forBothHosts(t, func(t *testing.T, product string) {
				ring := newRing(t)
				old := startActive(t, ring, product)
				spare(t, old.Host)
				next := startStandby(t, ring, product)
				sleep(t.Context(), age)

				began := time.Now()
				old.agent.hangUp()
				<-next.active
				require.Less(t, time.Since(began), prompt)
				require.Equal(t, ringadmin.HostAbsent, old.agent.state())
			})
		})
	}
}

// With max_idle_connections = 0, a live host often has no connection. Any client can make it cancel a request.
func TestClosedConnectionsDoNotEndATerm(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startActive(t, newRing(t), product)
		s.DB.SetMaxIdleConns(0)
		ctx, cancel := context.WithTimeout(t.Context(), watchDelay+time.Millisecond)
		defer cancel()
		_, err := s.lock.Renew(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		sleep(t.Context(), 3*hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

func TestAbandonedRenewalIsLogged(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		var log bytes.Buffer
		a := startAgent(t, newRing(t))
		a.stop()
		a.cfg.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
		a.start()
		h := a.startHost(product)
		spare(t, h)
		lock := h.NewLock(hostkeys.ActiveLock, "value")
		tryUntilGranted(t, lock)
		_, err := lock.Renew(t.Context())
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = lock.Renew(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		synctest.Wait()
		require.Equal(t, 1, strings.Count(log.String(), "stopped waiting for the renewal"), log.String())
	})
}

// The driver may drop the connection of a canceled transaction without a goodbye, and it may be the only one.
func TestDroppedTransactionDoesNotEndATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		tx, err := s.Begin(t.Context(), false)
		require.NoError(t, err)
		s.agent.hangUp()
		require.Error(t, tx.Rollback())

		sleep(t.Context(), 3*hostTTL)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

func TestHolderLearnsOfALossAtOnce(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		s := startActive(t, ring, product)
		spare(t, s.Host)
		sleep(t.Context(), renewInterval+time.Second)

		began := time.Now()
		evict(t, ring)
		<-s.lost
		require.Less(t, time.Since(began), prompt)
		require.ErrorContains(t, s.Put(t.Context(), "key", nil), context.Canceled.Error())
	})
}

// OpenBao gives a renewal ten seconds, including its wait for a connection.
func TestLateRenewalIsHeldLess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := startAgent(t, newRing(t)).startHost(hostsql.OpenBao)
		spare(t, h)
		lock := h.NewLock(hostkeys.ActiveLock, "value")
		tryUntilGranted(t, lock)
		sleep(t.Context(), renewInterval)
		for _, late := range []time.Duration{0, 2 * time.Second, 0, 9 * time.Second, 0} {
			began := time.Now()
			sleep(t.Context(), late)
			renewed, err := lock.Renew(t.Context())
			require.NoError(t, err)
			require.True(t, renewed)
			require.Equal(t, max(late, renewInterval), time.Since(began))
		}
	})
}

func TestSilentHolderLosesTheLockForGood(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		a := startAgent(t, ring)
		h := a.startHost(product)
		lock := h.NewLock(hostkeys.ActiveLock, "value")
		tryUntilGranted(t, lock)
		sleep(t.Context(), hostTTL-time.Second)
		require.Equal(t, ringadmin.HostActive, a.state())

		sleep(t.Context(), 2*time.Second)
		held, _, err := lock.Value(t.Context())
		require.NoError(t, err)
		require.False(t, held)
		renewed, err := lock.Renew(t.Context())
		require.NoError(t, err)
		require.False(t, renewed, "the lock is free, but another server may have had it")
		require.Error(t, h.Put(t.Context(), "key", nil))
		require.Equal(t, "missing", stored(t, ring, "key"))
	})
}

// OpenBao 2.7 restarts a standby that serves reads when the active server dies. The request that it had in flight is
// then granted to nobody.
func TestAbandonedGrantIsTakenBack(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		a := startAgent(t, newRing(t))
		h := a.startHost(product)
		tryUntilGranted(t, h.NewLock(hostkeys.ActiveLock, "abandoned"))
		began := time.Now()
		s := campaign(a, h)
		<-s.active
		require.LessOrEqual(t, time.Since(began), 2*pollInterval)

		// The abandoned attempt may send more requests, which must not end a term that is in use.
		require.NoError(t, s.Put(t.Context(), "key", nil))
		straggler := h.NewLock(hostkeys.ActiveLock, "abandoned")
		for range 2 {
			won, err := straggler.Try(t.Context())
			require.NoError(t, err)
			require.False(t, won)
		}
		require.NoError(t, s.Put(t.Context(), "key", nil))
	})
}

func TestStoppingAgentLetsTheHostStepDown(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		ring := newRing(t)
		old := startActive(t, ring, product)
		spare(t, old.Host)
		next := startStandby(t, ring, product)
		sleep(t.Context(), renewInterval)

		began := time.Now()
		go old.agent.stop()
		<-old.lost
		require.NoError(t, old.Delete(t.Context(), "core/leader/own"), "a host cleans up before it unlocks")
		require.NoError(t, old.lock.Unlock(t.Context()))
		<-next.active
		require.Less(t, time.Since(began), prompt)
	})
}

// A host that restores leases ignores a failed renewal, and seals itself after any error but a cancellation.
func TestStoppingAgentAbortsALongTakeover(t *testing.T) {
	forBothHosts(t, func(t *testing.T, product string) {
		s := startActive(t, newRing(t), product)
		go s.agent.stop()
		var err error
		for ; err == nil; sleep(t.Context(), 100*time.Millisecond) {
			_, _, err = s.Get(t.Context(), "sys/expire/id/lease")
		}
		require.ErrorContains(t, err, context.Canceled.Error())
		require.NoError(t, s.lock.Unlock(t.Context()))
	})
}

func TestStoppingAgentDoesNotWaitForAFrozenHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		a := startAgent(t, ring)
		tryUntilGranted(t, a.startHost(hostsql.Vault).NewLock(hostkeys.ActiveLock, "value"))
		began := time.Now()
		a.stop()
		require.LessOrEqual(t, time.Since(began), stepDownTimeout+abortTimeout+releaseTimeout)
		_, held, err := backend.LockValue(t.Context(), ring, testPrefix+hostkeys.ActiveLock)
		require.NoError(t, err)
		require.False(t, held)
	})
}

// A stalledRing answers no read or transaction once it is stalled, like a ring without a quorum.
type stalledRing struct {
	*memory.Store
	stalled atomic.Bool
}

func (r *stalledRing) wait(ctx context.Context) error {
	if !r.stalled.Load() {
		return nil
	}
	<-ctx.Done()
	return backend.Errorf(backend.NoQuorum, "", "stalled: %w", ctx.Err())
}

func (r *stalledRing) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	if err := r.wait(ctx); err != nil {
		return nil, err
	}
	return r.Store.Get(ctx, key, opts)
}

func (r *stalledRing) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if err := r.wait(ctx); err != nil {
		return nil, err
	}
	return r.Store.Txn(ctx, ops)
}

func TestStoppingAgentDoesNotWaitForAQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := &stalledRing{Store: newRing(t)}
		s := startActive(t, ring, hostsql.Vault)
		ring.stalled.Store(true)
		s.agent.hangUp()
		synctest.Wait()
		began := time.Now()
		s.agent.stop()
		require.LessOrEqual(t, time.Since(began), releaseTimeout)
	})
}

// A waiting renewal must not take the connection that a request or a commit needs.
func TestSmallPool(t *testing.T) {
	for product, size := range map[string]int{hostsql.Vault: 1, hostsql.OpenBao: 2} {
		synctest.Test(t, func(t *testing.T) {
			a := startAgent(t, newRing(t))
			h, err := a.tryHost(product, size)
			require.NoError(t, err)
			s := campaign(a, h)
			<-s.active
			for end := time.Now().Add(3 * renewInterval); time.Now().Before(end); sleep(t.Context(), 70*time.Millisecond) {
				began := time.Now()
				if product == hostsql.Vault {
					require.NoError(t, s.Put(t.Context(), "key", nil))
				} else {
					s.Register(s.lock)
					tx, err := s.Begin(t.Context(), false)
					require.NoError(t, err)
					require.NoError(t, tx.Put(t.Context(), "key", nil))
					require.NoError(t, tx.Commit(t.Context()))
				}
				require.LessOrEqual(t, time.Since(began), 2*starvationCheck)
			}
			require.Equal(t, ringadmin.HostActive, a.state())
		})
	}
}

// OpenBao initializes the storage under a lock that must neither make it active nor change the fence of its writes.
func TestOtherLocksBeginNoTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		a, b := startAgent(t, ring), startAgent(t, ring)
		h := a.startHost(hostsql.OpenBao)
		lock, rival := h.NewLock("core/initialize-lock", "a"), b.startHost(hostsql.OpenBao).NewLock("core/initialize-lock", "b")
		tryUntilGranted(t, lock)
		require.Equal(t, ringadmin.HostConnected, a.state())
		won, err := rival.Try(t.Context())
		require.NoError(t, err)
		require.False(t, won)

		require.NoError(t, lock.Unlock(t.Context()))
		tryUntilGranted(t, rival)
		require.NoError(t, h.Put(t.Context(), "key", nil))
	})
}

// Consul's client refuses a lock whose key has other flags.
func TestLockKeepsConsulsFlags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		s := startActive(t, ring, hostsql.Vault)
		require.NoError(t, s.lock.Unlock(t.Context()))
		e, err := ring.Get(t.Context(), testPrefix+hostkeys.ActiveLock, backend.GetOptions{})
		require.NoError(t, err)
		require.EqualValues(t, 3304740253564472344, e.Flags)
	})
}
