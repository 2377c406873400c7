package backend_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// A distantHost is a store whose commits take a millisecond. It counts their outcomes.
type distantHost struct {
	*memory.Store
	won, lost atomic.Int64
}

func (h *distantHost) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := h.Store.Begin(ctx, opts)
	return distantTx{tx, h}, err
}

type distantTx struct {
	backend.Tx
	host *distantHost
}

func (t distantTx) Commit(ctx context.Context) error {
	_ = sleep.For(ctx, time.Millisecond)
	err := t.Tx.Commit(ctx)
	if err != nil {
		t.host.lost.Add(1)
	} else {
		t.host.won.Add(1)
	}
	return err
}

// extend appends a byte to the value of a key.
func extend(ctx context.Context, tx backend.Tx, key string) error {
	old, err := tx.Get(ctx, key)
	if err != nil {
		return err
	}
	value, _ := appendX(old)
	return tx.Put(ctx, key, value, backend.PutOptions{})
}

// transactFor has 16 callers at each host change one key for a second. It returns the number of calls and the longest.
func transactFor(t *testing.T, hosts ...*distantHost) (calls int, slowest time.Duration) {
	began := time.Now()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for i := range 16 * len(hosts) {
		wg.Go(func() {
			for time.Since(began) < time.Second {
				start := time.Now()
				assert.NoError(t, backend.Transact(t.Context(), hosts[i/16], backend.TxOptions{}, func(tx backend.Tx) error {
					return extend(t.Context(), tx, "k")
				}))
				mu.Lock()
				calls, slowest = calls+1, max(slowest, time.Since(start))
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	require.Len(t, valueOf(t, hosts[0], "k"), calls)
	return calls, slowest
}

func TestCallersOfTransactTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := &distantHost{Store: newStore(t)}
		calls, slowest := transactFor(t, host)
		require.Greater(t, calls, 800)
		require.Less(t, slowest, 40*time.Millisecond)
		require.Zero(t, host.lost.Load())

		store := newStore(t)
		hosts := []*distantHost{{Store: store}, {Store: store}, {Store: store}}
		calls, _ = transactFor(t, hosts...)
		require.Greater(t, calls, 800)
		for _, host := range hosts {
			require.Greater(t, int(host.won.Load()), calls/20, "no host starves")
		}
	})
}

func TestTransactWaitsForNoStuckRival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, stuck := newStore(t), make(chan struct{})
		var wg sync.WaitGroup
		attempts := 0
		wg.Go(func() {
			assert.NoError(t, backend.Transact(t.Context(), store, backend.TxOptions{}, func(tx backend.Tx) error {
				err := extend(t.Context(), tx, "k")
				if attempts++; attempts == 1 {
					set(t, store, "k", "x")
				} else {
					<-stuck
				}
				return err
			}))
		})
		_ = sleep.For(t.Context(), time.Millisecond)
		began := time.Now()
		for _, c := range []struct {
			key            string
			timeout, until time.Duration
		}{{"other", time.Hour, 0}, {"k", 200 * time.Millisecond, 100 * time.Millisecond}, {"k", time.Hour, time.Second - time.Millisecond}} {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			require.NoError(t, backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error { return extend(ctx, tx, c.key) }))
			require.Equal(t, c.until, time.Since(began))
		}
		close(stuck)
		wg.Wait()
		require.Equal(t, "xxxx", valueOf(t, store, "k"))
	})
}

func TestCanceledHelpersSayCanceledDespiteConflicts(t *testing.T) {
	store := newStore(t)
	// rivalry returns a context, and a function that writes the key and cancels that context at its second call.
	rivalry := func() (context.Context, func()) {
		ctx, cancel := context.WithCancel(t.Context())
		attempts := 0
		return ctx, func() {
			set(t, store, "k", "a rival's")
			if attempts++; attempts == 2 {
				cancel()
			}
		}
	}
	ctx, rival := rivalry()
	err := backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
		defer rival()
		return extend(ctx, tx, "k")
	})
	require.ErrorIs(t, err, backend.ErrCanceled)

	ctx, rival = rivalry()
	_, err = backend.Modify(ctx, store, "k", backend.PutOptions{}, func(old *backend.Entry) ([]byte, error) {
		rival()
		return appendX(old)
	})
	require.ErrorIs(t, err, backend.ErrCanceled)
}

func TestModifyBlamesNoStoreForASlowFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := backend.Modify(ctx, newStore(t), "k", backend.PutOptions{}, func(*backend.Entry) ([]byte, error) {
			<-ctx.Done()
			return nil, nil
		})
		require.ErrorIs(t, err, backend.ErrCanceled)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
