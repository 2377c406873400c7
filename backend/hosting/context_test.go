package hosting

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// mute is a backend that blocks until its caller gives up, and then returns an error that does not mention
// the context.
type mute struct {
	*memory.Store
	backend.Tx
}

func (mute) wait(ctx context.Context) error {
	<-ctx.Done()
	return backend.Errorf(backend.NoQuorum, "", "too few members")
}

func (m mute) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	if strings.HasPrefix(key, "known") {
		return nil, nil
	}
	return nil, m.wait(ctx)
}

func (m mute) Put(ctx context.Context, _ string, _ []byte, _ backend.PutOptions) (uint64, error) {
	return 0, m.wait(ctx)
}

func (m mute) Delete(ctx context.Context, _ string, _ backend.DeleteOptions) error {
	return m.wait(ctx)
}

func (m mute) List(context.Context, backend.ListQuery) (*backend.ListResult, error) {
	return nil, backend.Errorf(backend.Conflict, "", "the keys keep changing")
}

func (m mute) Txn(ctx context.Context, _ []backend.TxnOp) (*backend.TxnResult, error) {
	return nil, m.wait(ctx)
}

func (m mute) Begin(context.Context, backend.TxOptions) (backend.Tx, error) { return muteTx{m}, nil }

type muteTx struct{ m mute }

func (t muteTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return t.m.Get(ctx, key, backend.GetOptions{})
}

func (t muteTx) List(ctx context.Context, _ backend.ListQuery) (*backend.ListResult, error) {
	return nil, t.m.wait(ctx)
}

func (t muteTx) Put(ctx context.Context, _ string, _ []byte, _ backend.PutOptions) error {
	return t.m.wait(ctx)
}

func (t muteTx) Delete(ctx context.Context, _ string, _ backend.DeleteOptions) error {
	return t.m.wait(ctx)
}

func (t muteTx) Commit(ctx context.Context) error   { return t.m.wait(ctx) }
func (t muteTx) Rollback(ctx context.Context) error { return t.m.wait(ctx) }

// A host that steps down cancels its calls, and looks for the context's error text in the results. Without
// that text it concludes that the storage is broken, and seals itself.
func TestErrorsNameTheContextError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := storeOver(t, mute{Store: newMemory()})
		begun := func(reads int, write bool) *Tx {
			tx := s.Begin(false)
			for i := range reads {
				readAll(t, tx, fmt.Sprint("known", i))
			}
			if write {
				require.NoError(t, tx.Put("k", nil, false))
			}
			return tx
		}
		const small, large = 2, maxLocalReads + 1 // Only a large transaction exists in the backend.
		blind := s.Begin(false)
		require.NoError(t, blind.Put("k", nil, false))
		for name, call := range map[string]func(ctx context.Context) error{
			"Get":    func(ctx context.Context) error { _, err := s.Get(ctx, "k"); return err },
			"Put":    func(ctx context.Context) error { return s.Put(ctx, "k", nil, false) },
			"Delete": func(ctx context.Context) error { return s.Delete(ctx, "k", false) },
			"List":   func(ctx context.Context) error { _, err := s.List(ctx, "", "", 0); return err },
			"Txn": func(ctx context.Context) error {
				_, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDelete, Key: "k"}}, false)
				return err
			},
			"Tx.Get":                     func(ctx context.Context) error { _, err := begun(small, false).Get(ctx, "k"); return err },
			"large Tx.Get":               func(ctx context.Context) error { _, err := begun(large, false).Get(ctx, "k"); return err },
			"Tx.List":                    func(ctx context.Context) error { _, err := begun(small, false).List(ctx, Query("", "", 0)); return err },
			"Tx.List after a Put":        func(ctx context.Context) error { _, err := begun(small, true).List(ctx, Query("", "", 0)); return err },
			"Tx.Commit":                  func(ctx context.Context) error { return begun(small, false).Commit(ctx) },
			"large Tx.Commit":            func(ctx context.Context) error { return begun(large, false).Commit(ctx) },
			"Tx.Commit of a Put":         func(ctx context.Context) error { return begun(small, true).Commit(ctx) },
			"large Tx.Commit of a Put":   func(ctx context.Context) error { return begun(large, true).Commit(ctx) },
			"Tx.Commit of a blind write": blind.Commit,
		} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Second, cancel)
			err := call(ctx)
			require.ErrorIs(t, err, context.Canceled, name)
			require.ErrorContains(t, err, "context canceled", name)
		}
		_, err := s.Get(t.Context(), "k") // This ends with the store's own timeout.
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "context deadline exceeded")
	})
}

// Looking up the holder of a lock blocks a standby's shutdown, so it does not get a long timeout.
func TestLockValueIsBounded(t *testing.T) {
	for timeout, want := range map[string]time.Duration{"60s": valueTimeout, "2s": 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			s, err := New(mute{Store: newMemory()}, map[string]string{"timeout": timeout}, nil)
			require.NoError(t, err)
			began := time.Now()
			_, _, err = s.NewLock("core/lock", "").Value()
			require.ErrorIs(t, err, backend.ErrNoQuorum)
			require.Equal(t, want, time.Since(began))
			require.NoError(t, s.Close())
		})
	}
}
