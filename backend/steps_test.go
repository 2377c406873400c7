package backend_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/popping"
)

// A mishap is what happens to one call of a store.
type mishap struct {
	name string
	// cancels ends the helper's context, and hangs leaves the call unanswered.
	cancels, hangs bool
	// served lets the call take effect before the mishap. code is the error of a call that is not answered.
	served bool
	code   backend.Code
}

var mishaps = []mishap{
	{name: "canceled before", cancels: true},
	{name: "canceled during", cancels: true, served: true},
	{name: "canceled without an answer", cancels: true, hangs: true, served: true},
	{name: "no quorum", code: backend.NoQuorum},
	{name: "not ready", code: backend.NotReady},
	{name: "closed", code: backend.Closed},
	{name: "request lost", code: backend.UnknownOutcome},
	{name: "answer lost", code: backend.UnknownOutcome, served: true},
}

// An unluckyStore has a mishap at one call. Each answer takes a millisecond, as on a network.
type unluckyStore struct {
	backend.Store
	mishap
	cancel func()
	// countdown is the number of calls before the mishap, and open that of the transactions that nobody has tried to end.
	countdown, open int
}

// step makes one call. If it gets no answer, a write fails with UnknownOutcome, and any other call with NoQuorum.
func step[T any](ctx context.Context, s *unluckyStore, writes bool, call func() (T, error)) (none T, _ error) {
	var m mishap
	if s.countdown == 0 {
		m = s.mishap
	}
	s.countdown--
	fail := func(code backend.Code) error {
		if code == backend.UnknownOutcome && !writes {
			code = backend.NoQuorum
		}
		return backend.WithContextError(ctx, backend.Errorf(code, "", "injected"))
	}
	if m.cancels && !m.served {
		s.cancel()
	}
	if m.code != 0 && !m.served {
		return none, fail(m.code)
	}
	v, err := call()
	if m.cancels {
		s.cancel()
	}
	if m.hangs {
		<-ctx.Done()
	}
	if err == nil && (sleep.For(ctx, time.Millisecond) != nil || m.code != 0) {
		return none, fail(backend.UnknownOutcome)
	}
	return v, err
}

func plainStep(ctx context.Context, s *unluckyStore, writes bool, call func() error) error {
	_, err := step(ctx, s, writes, func() (any, error) { return nil, call() })
	return err
}

func (s *unluckyStore) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return step(ctx, s, false, func() (*backend.Entry, error) { return s.Store.Get(ctx, key, opts) })
}

func (s *unluckyStore) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return step(ctx, s, false, func() (*backend.ListResult, error) { return s.Store.List(ctx, q) })
}

func (s *unluckyStore) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return step(ctx, s, true, func() (uint64, error) { return s.Store.Put(ctx, key, value, opts) })
}

func (s *unluckyStore) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	return plainStep(ctx, s, true, func() error { return s.Store.Delete(ctx, key, opts) })
}

// Pop and PopItem are those of a client or a node.
func (s *unluckyStore) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	return popping.Key(ctx, s, key, nil)
}

func (s *unluckyStore) PopItem(ctx context.Context) (*backend.Entry, error) {
	return popping.Any(ctx, s)
}

func (s *unluckyStore) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	tx, err := step(ctx, s, false, func() (backend.Tx, error) { return s.Store.Begin(ctx, opts) })
	if err != nil {
		return nil, err
	}
	s.open++
	return &unluckyTx{Tx: tx, s: s}, nil
}

type unluckyTx struct {
	backend.Tx
	s     *unluckyStore
	ended bool
}

func (t *unluckyTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return step(ctx, t.s, false, func() (*backend.Entry, error) { return t.Tx.Get(ctx, key) })
}

func (t *unluckyTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	return plainStep(ctx, t.s, true, func() error { return t.Tx.Put(ctx, key, value, opts) })
}

func (t *unluckyTx) Commit(ctx context.Context) error { return t.end(ctx, t.Tx.Commit) }

func (t *unluckyTx) Rollback(ctx context.Context) error { return t.end(ctx, t.Tx.Rollback) }

func (t *unluckyTx) end(ctx context.Context, how func(context.Context) error) error {
	if t.ended {
		return backend.ErrTxnDone
	}
	if ctx.Err() != nil { // A client would send nothing.
		return how(ctx)
	}
	t.ended = true
	t.s.open--
	return plainStep(ctx, t.s, true, func() error { return how(ctx) })
}

// atEveryStep runs a helper once for each mishap at each of its calls. The keys a and b begin with the value "v".
func atEveryStep(t *testing.T, run func(t *testing.T, ctx context.Context, s *unluckyStore)) {
	for _, m := range mishaps {
		for n, struck := 0, true; struck; n++ {
			struck = false
			t.Run(fmt.Sprint(m.name, " at ", n), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					s := &unluckyStore{Store: newStore(t), mishap: m, cancel: cancel, countdown: n}
					set(t, s.Store, "a", "v")
					set(t, s.Store, "b", "v")
					began := time.Now()
					run(t, ctx, s)
					synctest.Wait()
					require.Less(t, time.Since(began), 6*time.Second)
					require.Zero(t, s.open)
					struck = s.countdown < 0
				})
			})
		}
	}
}

// requireTruthful checks that an error says whether a change has happened, as far as the mishap allows.
func (s *unluckyStore) requireTruthful(t *testing.T, err error, changed bool) {
	t.Helper()
	if errors.Is(err, backend.ErrUnknownOutcome) {
		require.True(t, s.hangs || s.code == backend.UnknownOutcome, "the store was healthy: %v", err)
	} else {
		require.Equal(t, err == nil, changed, "%v", err)
	}
	if err != nil && s.cancels {
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, backend.ErrNoQuorum)
	}
}

func (s *unluckyStore) isOutage() bool {
	return s.code == backend.NoQuorum || s.code == backend.NotReady
}

func TestModifyAtEveryStep(t *testing.T) {
	atEveryStep(t, func(t *testing.T, ctx context.Context, s *unluckyStore) {
		_, err := backend.Modify(ctx, s, "a", backend.PutOptions{}, appendX)
		value := valueOf(t, s.Store, "a")
		require.Contains(t, []string{"v", "vx"}, value)
		s.requireTruthful(t, err, value == "vx")
		require.False(t, s.isOutage() && err != nil, err)
	})
}

func TestPopsAtEveryStep(t *testing.T) {
	for name, pop := range map[string]func(context.Context, backend.Backend) (*backend.Entry, error){
		"PopUnder": func(ctx context.Context, b backend.Backend) (*backend.Entry, error) {
			return backend.PopUnder(ctx, b, "")
		},
		"PopItem": func(ctx context.Context, b backend.Backend) (*backend.Entry, error) { return b.PopItem(ctx) },
		"Pop":     func(ctx context.Context, b backend.Backend) (*backend.Entry, error) { return b.Pop(ctx, "a") },
		"PopOr": func(ctx context.Context, b backend.Backend) (*backend.Entry, error) {
			value, err := backend.PopOr(ctx, b, "a", []byte("fallback"))
			if value == nil {
				return nil, err
			}
			return &backend.Entry{Value: value}, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEveryStep(t, func(t *testing.T, ctx context.Context, s *unluckyStore) {
				e, err := pop(ctx, s)
				s.requireTruthful(t, err, valueOf(t, s.Store, "a") == "")
				if err == nil || errors.Is(err, backend.ErrUnknownOutcome) {
					require.Equal(t, "v", string(e.Value))
				} else {
					require.Nil(t, e)
				}
				require.Equal(t, "v", valueOf(t, s.Store, "b"))
			})
		})
	}
}

// appendToBoth ignores the errors of its writes, which Transact must notice by itself.
func appendToBoth(ctx context.Context, tx backend.Tx) error {
	for _, key := range []string{"a", "b"} {
		e, err := tx.Get(ctx, key)
		if err != nil {
			return err
		}
		_ = tx.Put(ctx, key, append(e.Value, 'x'), backend.PutOptions{})
	}
	return nil
}

func TestTransactAtEveryStep(t *testing.T) {
	atEveryStep(t, func(t *testing.T, ctx context.Context, s *unluckyStore) {
		err := backend.Transact(ctx, s, backend.TxOptions{}, func(tx backend.Tx) error { return appendToBoth(ctx, tx) })
		both := valueOf(t, s.Store, "a") + valueOf(t, s.Store, "b")
		require.Contains(t, []string{"vv", "vxvx"}, both)
		s.requireTruthful(t, err, both != "vv")
		require.False(t, s.isOutage() && err != nil, err)
	})
}

func TestTransactOfAFailingFunctionAtEveryStep(t *testing.T) {
	atEveryStep(t, func(t *testing.T, ctx context.Context, s *unluckyStore) {
		err := backend.Transact(ctx, s, backend.TxOptions{}, func(tx backend.Tx) error {
			return errors.Join(appendToBoth(ctx, tx), errRefused)
		})
		require.Error(t, err)
		require.NotErrorIs(t, err, backend.ErrUnknownOutcome)
		require.True(t, errors.Is(err, errRefused) || s.cancels || s.code == backend.Closed, err)
		require.Equal(t, "vv", valueOf(t, s.Store, "a")+valueOf(t, s.Store, "b"))
	})
}
