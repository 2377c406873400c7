package pgsocket

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// setting is a key on which a host acts before it is stored.
const setting = "auth/" + mountID + "/config"

// A scriptedRing passes each put of a value and each transaction to a function, which decides whether to call store.
// Locks are exempt.
type scriptedRing struct {
	*memory.Store
	put, txn func(store func() error) error
	// While they are set, the ring refuses to raise fences, and has no change feed.
	fenceless, feedless atomic.Bool
}

func newScriptedRing(t *testing.T) *scriptedRing {
	pass := func(store func() error) error { return store() }
	return &scriptedRing{Store: newRing(t), put: pass, txn: pass}
}

func (r *scriptedRing) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (index uint64, err error) {
	err = r.put(func() (err error) {
		index, err = r.Store.Put(context.WithoutCancel(ctx), key, value, opts)
		return err
	})
	return index, err
}

func (r *scriptedRing) Txn(ctx context.Context, ops []backend.TxnOp) (result *backend.TxnResult, err error) {
	if ops[0].Key == testPrefix+hostkeys.ActiveLock {
		return r.Store.Txn(ctx, ops)
	}
	err = r.txn(func() (err error) {
		result, err = r.Store.Txn(context.WithoutCancel(ctx), ops)
		return err
	})
	return result, err
}

func (r *scriptedRing) Fence(ctx context.Context, f backend.Fence) error {
	if r.fenceless.Load() {
		return errOverloaded
	}
	return r.Store.Fence(ctx, f)
}

func (r *scriptedRing) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if r.feedless.Load() {
		return feedlessRing{}.Changes(ctx, q)
	}
	return r.Store.Changes(ctx, q)
}

var (
	errOverloaded = backend.Errorf(backend.NotReady, "", "overloaded")
	errNoRoom     = &backend.Error{Code: backend.NotReady, Message: "no room", Answered: 3, Owners: 3}
	errLost       = backend.Errorf(backend.UnknownOutcome, "", "lost")
)

// after returns a function for a scriptedRing that delays each write.
func after(t *testing.T, d time.Duration) func(func() error) error {
	return func(store func() error) error {
		sleep(t.Context(), d)
		return store()
	}
}

// abandon makes a put whose client hangs up after a second.
func (s *server) abandon(key, value string) {
	t := s.agent.t
	ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
	defer hangUp()
	require.Error(t, s.Put(ctx, key, []byte(value)))
}

func TestLostLockIsNotGranted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		old := startActive(t, ring, hostsql.OpenBao)
		lock := startAgent(t, ring).startHost(hostsql.OpenBao).NewLock(hostkeys.ActiveLock, "value")
		won, err := lock.Try(t.Context())
		require.NoError(t, err)
		require.False(t, won)
		require.NoError(t, old.lock.Unlock(t.Context()))
		sleep(t.Context(), pollInterval)

		evict(t, ring)
		won, err = lock.Try(t.Context())
		require.NoError(t, err)
		require.False(t, won)
		tryUntilGranted(t, lock)
	})
}

func TestLostLockFailsItsCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		s := startActive(t, ring, hostsql.OpenBao)
		evict(t, ring)
		_, err := s.lock.IsHeld(t.Context())
		require.ErrorContains(t, err, context.Canceled.Error())
	})
}

func TestBrokenConnectionDoesNotEndATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.Vault)
		startDriver(s.agent, pgxStatement).close()
		require.Equal(t, ringadmin.HostActive, s.agent.state())
	})
}

// Until it has stepped down, a deposed server serves from its cache, so neither it nor a successor may write.
func TestDeposedServerKeepsTheLockUntilItStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		old := startActive(t, ring, hostsql.Vault)
		next := startStandby(t, ring, hostsql.Vault)
		d := startDriver(old.agent, otherStatement)
		d.put("key", "new")
		d.read()
		d.beNoticed()
		d.cancel()

		<-old.lost
		require.ErrorContains(t, old.Put(t.Context(), "key", nil), context.Canceled.Error())
		sleep(t.Context(), 2*pollInterval)
		require.Equal(t, ringadmin.HostStandby, next.agent.state())
		require.NoError(t, old.lock.Unlock(t.Context()))
		<-next.active
	})
}

func TestStandbysTransactionDoesNotCommitInATerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newRing(t)
		a := startAgent(t, ring)
		h := a.startHost(hostsql.OpenBao)
		tx, err := h.Begin(t.Context(), false)
		require.NoError(t, err)
		<-campaign(a, h).active

		require.NoError(t, tx.Put(t.Context(), "key", []byte("late")))
		require.ErrorContains(t, tx.Commit(t.Context()), context.Canceled.Error())
		require.Equal(t, "missing", stored(t, ring, "key"))
	})
}

func TestCommitConflictsWithAKeyThatItsListingLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		tx, err := s.Begin(t.Context(), false)
		require.NoError(t, err)
		_, err = tx.List(t.Context(), "folder/")
		require.NoError(t, err)
		require.NoError(t, s.Put(t.Context(), "folder/key", nil))
		require.NoError(t, tx.Put(t.Context(), "key", nil))
		require.ErrorContains(t, tx.Commit(t.Context()), codeConflict)
	})
}

func TestReadsWithoutAMirrorEndWithTheirTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := feedlessRing{newRing(t)}
		s := startActive(t, ring, hostsql.OpenBao)
		tx, err := s.Begin(t.Context(), true)
		require.NoError(t, err)
		defer tx.Rollback()
		_, _, err = tx.Get(t.Context(), "key")
		require.NoError(t, err)

		evict(t, ring)
		_, _, err = tx.Get(t.Context(), "key")
		require.ErrorContains(t, err, context.Canceled.Error())
		_, err = tx.List(t.Context(), "")
		require.ErrorContains(t, err, context.Canceled.Error())
	})
}

func TestFailedWriteCannotLandLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		var late []func() error
		ring.put = func(store func() error) error {
			if len(late) == 3 {
				return errNoRoom
			}
			late = append(late, store)
			return errLost
		}
		s := startActive(t, ring, hostsql.Vault)
		require.ErrorContains(t, s.Put(t.Context(), "key", nil), errNoRoom.Message)
		require.Equal(t, ringadmin.HostActive, s.agent.state())
		for _, store := range late {
			require.Equal(t, backend.Fenced, backend.CodeOf(store()))
		}
	})
}

func TestUndecidedWriteEndsTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		sent := 0
		ring.put = func(func() error) error { sent++; return errLost }
		s := startActive(t, ring, hostsql.Vault)
		ring.fenceless.Store(true)
		require.ErrorContains(t, s.Put(t.Context(), "key", nil), context.Canceled.Error())
		require.Equal(t, 1, sent, "a write that may still take effect is not repeated")
		require.Equal(t, ringadmin.HostConnected, s.agent.state())
	})
}

func TestLateReversalIsFencedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		ring.put, ring.txn = after(t, 2*time.Second), after(t, time.Minute)
		startActive(t, ring, hostsql.Vault).abandon("key", "abandoned")
		sleep(t.Context(), 2*time.Second)

		evict(t, ring)
		require.NoError(t, startActive(t, ring.Store, hostsql.Vault).Put(t.Context(), "key", []byte("new")))
		sleep(t.Context(), time.Minute)
		require.Equal(t, "new", stored(t, ring, "key"))
	})
}

// Without a mirror, the host reads from the storage, where it may find the write before its reversal.
func TestReversalWithoutAMirrorEndsTheTerm(t *testing.T) {
	for name, lostDuringTheWrite := range map[string]bool{"never had one": false, "lost it": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ring := newScriptedRing(t)
				ring.put = after(t, 4*time.Second)
				ring.feedless.Store(!lostDuringTheWrite)
				s := startActive(t, ring, hostsql.Vault)
				s.abandon("key", "new")
				ring.feedless.Store(true)
				sleep(t.Context(), 4*time.Second)
				require.Equal(t, ringadmin.HostConnected, s.agent.state())
			})
		})
	}
}

func TestSecondAttemptToAddARowWaitsForTheFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ring := newScriptedRing(t)
		ring.put = after(t, 2*time.Second)
		s := startActive(t, ring, hostsql.Vault)
		s.abandon("core/mounts/first", "row")
		require.Error(t, s.Put(t.Context(), "core/mounts/second", []byte("row")))
		require.Equal(t, "row", stored(t, ring, "core/mounts/first"))
		require.Equal(t, "missing", stored(t, ring, "core/mounts/second"))
	})
}

func TestAbandonedSettingIsStoredAfterItsTurn(t *testing.T) {
	for _, key := range []string{setting, mount + "config/root"} {
		synctest.Test(t, func(t *testing.T) {
			ring := newScriptedRing(t)
			ring.put = after(t, 2*time.Second)
			s := startActive(t, ring, hostsql.Vault)
			_, err := s.List(t.Context(), mount+"wal/") // The mount may then rotate a password.
			require.NoError(t, err)
			first := make(chan error, 1)
			go func() { first <- s.Put(t.Context(), key, []byte("old")) }()
			synctest.Wait()
			s.abandon(key, "new")
			sleep(t.Context(), 4*time.Second)
			require.NoError(t, <-first)
			require.Equal(t, deposed, fate{stored(t, ring, key), s.agent.state()})
		})
	}
}

func TestAbandonedSettingThatIsRefusedEndsTheTerm(t *testing.T) {
	for key, want := range map[string]string{setting: ringadmin.HostConnected, "key": ringadmin.HostActive} {
		synctest.Test(t, func(t *testing.T) {
			ring := newScriptedRing(t)
			ring.put = func(func() error) error {
				sleep(t.Context(), 2*time.Second)
				return errNoRoom
			}
			s := startActive(t, ring, hostsql.Vault)
			s.abandon(key, "new")
			sleep(t.Context(), 2*time.Second)
			require.Equal(t, want, s.agent.state(), key)
		})
	}
}
