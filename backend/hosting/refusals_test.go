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
	for name, test := range map[string]struct {
		err *backend.Error
		// accepts makes one in that many puts succeed.
		accepts     int
		alone, want bool
		// slow, unless it is nil, gives the node a status. A name may end in another condition.
		slow []string
	}{
		"its node refuses":      {err: notReady, want: true},
		"its node fails":        {err: &backend.Error{Code: backend.Internal}, want: true},
		"its member is slow":    {err: notReady, slow: []string{"a"}, want: true},
		"its member is full":    {err: notReady, slow: []string{"a:full"}},
		"all members are slow":  {err: notReady, slow: []string{"a", "b", "c"}},
		"its member looks well": {err: notReady, slow: []string{"b"}},
		"nobody can take over":  {err: notReady, alone: true},
		"it sheds some load":    {err: notReady, accepts: 8},
		"the owners are full":   {err: &backend.Error{Code: backend.NotReady, Answered: 1, Owners: 3}},
		"the values are faulty": {err: &backend.Error{Code: backend.TooLarge}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := &refusing{Store: newMemory()}
				s := host(t, node)
				if test.slow != nil {
					s = host(t, reporting{refusing: node, slow: test.slow})
				}
				lock, _ := lead(t, s)
				if !test.alone {
					next := host(t, node.Store).NewLock(hostkeys.ActiveLock, "next")
					go next.Lock(t.Context().Done())
				}
				began := time.Now()
				for i := 1; i < 60 && lock.believedHeld(); i++ {
					node.err.Store(test.err)
					if test.accepts > 0 && i%test.accepts == 0 {
						node.err.Store(nil)
					}
					require.NoError(t, s.Delete(t.Context(), "lease", false))
					_ = put(t, s, "k", "v")
					elapse(time.Second)
				}
				require.Equal(t, test.want, !lock.believedHeld())
				if test.want {
					require.LessOrEqual(t, time.Since(began), refusalPatience+time.Second)
					_, holder, err := lock.Value()
					require.NoError(t, err)
					require.Equal(t, "next", holder)
				}
			})
		})
	}
}

// refusingCommits is a node that fails the transactions of mounts with a code.
type refusingCommits struct {
	*memory.Store
	code backend.Code
}

func (b refusingCommits) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if strings.Contains(ops[0].Key, "logical/") {
		return nil, &backend.Error{Code: b.code}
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
