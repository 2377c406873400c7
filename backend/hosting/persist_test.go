package hosting

import (
	"cmp"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

const token = "sys/token/id/a"

// refusing is a node that fails puts with an error, if one is set.
type refusing struct {
	*memory.Store
	err atomic.Pointer[backend.Error]
}

func (b *refusing) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if err := b.err.Load(); err != nil {
		return 0, err
	}
	return b.Store.Put(ctx, key, value, opts)
}

// reporting is such a node, named a, in a ring of three with some slow members.
type reporting struct {
	*refusing
	ringadmin.Admin
	slow []string
}

func (b reporting) Status(context.Context) (*ringadmin.Status, error) {
	var unhealthy []ringadmin.MemberCondition
	for _, name := range b.slow {
		name, condition, _ := strings.Cut(name, ":")
		unhealthy = append(unhealthy, ringadmin.MemberCondition{Name: name, Condition: cmp.Or(condition, "slow")})
	}
	return &ringadmin.Status{Name: "a", State: "serving", Members: 3, Alive: 3, Unhealthy: &unhealthy}, nil
}

func (reporting) Ring(context.Context) (*ringadmin.Ring, error) {
	return &ringadmin.Ring{Replicas: 5}, nil
}

func TestHolderThatCannotWriteGivesUpTheLock(t *testing.T) {
	notReady := &backend.Error{Code: backend.NotReady}
	noRoom := &backend.Error{Code: backend.NotReady, Answered: 1, Owners: 3}
	for name, test := range map[string]struct {
		key  string
		err  *backend.Error
		want bool
	}{
		"its node refuses":             {"k", notReady, true},
		"its node fails":               {"k", &backend.Error{Code: backend.Internal}, true},
		"the owners are full":          {"k", noRoom, false},
		"they refuse a revocation":     {token, noRoom, true},
		"a revocation finds no quorum": {token, &backend.Error{Code: backend.NoQuorum, Answered: 1, Owners: 3}, true},
		"the values are faulty":        {token, &backend.Error{Code: backend.TooLarge}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := &refusing{Store: newMemory()}
				s := host(t, node)
				lock, _ := lead(t, s)
				next := host(t, node.Store).NewLock(hostkeys.ActiveLock, "next")
				go next.Lock(t.Context().Done())
				require.NoError(t, put(t, s, test.key, "old"))
				node.err.Store(test.err)
				time.AfterFunc(time.Second, func() { _ = s.Delete(t.Context(), "lease", false) }) // That proves nothing.

				began := time.Now()
				require.Error(t, put(t, s, test.key, "new"))
				require.LessOrEqual(t, time.Since(began), s.settleTimeout()+maxRetryPause)
				elapse(2 * time.Second)
				require.Equal(t, test.want, !lock.believedHeld())
				_, holder, err := lock.Value()
				require.NoError(t, err)
				require.Equal(t, test.want, holder == "next")
			})
		})
	}
}

// The host of an adapter waits for a write even after its client has left.
func TestRevocationOutlastsItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &refusing{Store: newMemory()}
		s := host(t, node)
		lock, _ := lead(t, s)
		node.err.Store(&backend.Error{Code: backend.NotReady})
		time.AfterFunc(10*time.Second, func() { node.err.Store(nil) })
		ctx, hangUp := context.WithTimeout(t.Context(), time.Second)
		defer hangUp()
		require.Error(t, s.Put(ctx, "k", nil, false))
		require.NoError(t, s.Put(ctx, token, []byte("revoked"), false))
		require.Equal(t, "revoked", valueAt(t, storeOver(t, node.Store), token))
		require.True(t, lock.believedHeld())
	})
}

// refusingCommits is a node that fails the transactions of mounts with a code, because of the owners.
type refusingCommits struct {
	*memory.Store
	code backend.Code
}

func (b refusingCommits) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if strings.Contains(ops[0].Key, "logical/") {
		return nil, &backend.Error{Code: b.code, Owners: 3}
	}
	return b.Store.Txn(ctx, ops)
}

func TestHolderWithAnUnstoredTransitKeyGivesUpTheLock(t *testing.T) {
	for _, test := range []struct {
		key   string
		code  backend.Code
		keeps bool
	}{
		{"logical/id/policy/app", backend.NotReady, false},
		{"logical/id/policy/app", backend.TxnConflict, true},
		{"logical/id/secret", backend.NotReady, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := host(t, refusingCommits{newMemory(), test.code})
			lock, _ := lead(t, s)
			tx := s.Begin(false)
			require.NoError(t, tx.Put(test.key, []byte("new"), false))
			require.Error(t, tx.Commit(t.Context()))
			synctest.Wait()
			require.Equal(t, test.keeps, lock.believedHeld(), test)
		})
	}
}

func TestFullDisksFailAPutBeforeTheHostActsOnIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := reporting{refusing: &refusing{Store: newMemory()}, slow: []string{"a:full", "b"}}
		s := host(t, node)
		lock, _ := lead(t, s)
		rotation := s.Begin(false)
		require.NoError(t, rotation.Put("logical/id/wal/1", nil, false), "a quorum has room")
		require.NoError(t, put(t, s, "logical/id/policy/old", "versions 1 2"))

		node.slow[1] = "b:full"
		require.NoError(t, s.Begin(false).Put("logical/id/policy/old", []byte("version 2"), false))
		require.Error(t, s.Begin(false).Put("logical/id/policy/old", []byte("versions 1 2 and 3"), false))
		require.NoError(t, rotation.Put("logical/id/config/db", nil, false), "the password has been changed")
		require.NoError(t, s.Begin(false).Put("logical/id/secret", nil, false))
		for _, key := range []string{"logical/id/wal/2", "namespaces/id/logical/id/policy/app"} {
			require.ErrorContains(t, s.Begin(false).Put(key, nil, false), "nearly full")
		}
		require.True(t, lock.believedHeld())
	})
}

// unsteady is a node whose first calls of Lock fail.
type unsteady struct {
	*memory.Store
	failures []backend.Code
}

func (b *unsteady) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	if len(b.failures) == 0 {
		return b.Store.Lock(ctx, opts)
	}
	code := b.failures[0]
	b.failures = b.failures[1:]
	return nil, backend.Errorf(code, opts.Key, "failed")
}

func TestLockOutlastsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outage := []backend.Code{backend.SessionInvalid, backend.NoQuorum, backend.NotReady, backend.UnknownOutcome}
		began := time.Now()
		lead(t, host(t, &unsteady{newMemory(), outage}))
		require.Less(t, time.Since(began), 2*time.Second)

		refused := &unsteady{newMemory(), []backend.Code{backend.Unauthorized}}
		_, err := host(t, refused).NewLock(hostkeys.ActiveLock, "v").Lock(nil)
		require.ErrorIs(t, err, backend.ErrUnauthorized)
	})
}

func TestWaitingLockSurvivesItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newMemory()
		first, _ := lead(t, host(t, shared))
		result := make(chan error)
		next := host(t, shared).NewLock(hostkeys.ActiveLock, "next")
		go func() {
			_, err := next.Lock(nil)
			result <- err
		}()
		elapse(time.Second)
		sessions, err := shared.Sessions(t.Context())
		require.NoError(t, err)
		require.Len(t, sessions, 2)
		for _, session := range sessions {
			if session.ID != first.held.Session() {
				require.NoError(t, shared.DestroySession(t.Context(), session.ID))
			}
		}
		require.NoError(t, first.Unlock())
		began := time.Now()
		require.NoError(t, <-result)
		require.Less(t, time.Since(began), time.Second)
	})
}
