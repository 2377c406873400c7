package backend_test

import (
	"context"
	"fmt"
	"iter"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// A readFault is what happens instead of one call of an iterator.
type readFault struct {
	name string
	// code is the code with which the call fails. If it is 0, the context is canceled, and the call goes on.
	code backend.Code
	// passes is set if Follow must get over the fault.
	passes bool
}

var readFaults = []readFault{
	{name: "canceled"},
	{"no quorum", backend.NoQuorum, true},
	{"not ready", backend.NotReady, true},
	{"conflict", backend.Conflict, true},
	{"unknown outcome", backend.UnknownOutcome, true},
	{"closed", backend.Closed, false},
	{"unauthorized", backend.Unauthorized, false},
	{"internal", backend.Internal, false},
}

func (f readFault) check(t *testing.T, err error) {
	t.Helper()
	if f.code == 0 {
		require.ErrorIs(t, err, context.Canceled)
		return
	}
	require.Equal(t, f.code, backend.CodeOf(err))
}

// A faultyReader injects a fault into one of its reads. Its feed supplies no entries, so that Follow also calls Get.
type faultyReader struct {
	*memory.Store
	fault  readFault
	cancel context.CancelFunc
	// left counts down the calls until the fault.
	left atomic.Int64
}

func (r *faultyReader) struck() bool { return r.left.Load() < 0 }

func readOrFail[T any](r *faultyReader, call func() (T, error)) (none T, _ error) {
	if r.left.Add(-1) != -1 {
		return call()
	}
	if r.fault.code != 0 {
		return none, backend.Errorf(r.fault.code, "", "injected")
	}
	r.cancel()
	return call()
}

func (r *faultyReader) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return readOrFail(r, func() (*backend.Entry, error) { return r.Store.Get(ctx, key, opts) })
}

func (r *faultyReader) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return readOrFail(r, func() (*backend.ListResult, error) { return r.Store.List(ctx, q) })
}

func (r *faultyReader) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	return readOrFail(r, func() (uint64, error) { return r.Store.Watch(ctx, q) })
}

func (r *faultyReader) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	q.Entries = false
	return readOrFail(r, func() (*backend.ChangesResult, error) { return r.Store.Changes(ctx, q) })
}

// atEveryCall runs a test with each fault at the first call, then at the second, until a run has too few calls.
func atEveryCall(t *testing.T, test func(ctx context.Context, t *testing.T, r *faultyReader)) {
	for _, fault := range readFaults {
		t.Run(fault.name, func(t *testing.T) {
			calls := int64(0)
			for struck := true; struck && !t.Failed(); calls++ {
				synctest.Test(t, func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
					defer cancel()
					r := &faultyReader{Store: newStore(t), fault: fault, cancel: cancel}
					r.left.Store(calls)
					test(ctx, t, r)
					struck = r.struck()
				})
			}
			require.Greater(t, calls, int64(2), "the test makes several calls")
		})
	}
}

// collectUntilError returns what an iterator yields before its error, which must be last and come without an item.
func collectUntilError[T any](t *testing.T, seq iter.Seq2[T, error], text func(T) string) (texts []string, last error) {
	texts = []string{}
	for item, err := range seq {
		require.NoError(t, last, "the iteration goes on after an error")
		last = err
		if err != nil {
			require.Zero(t, item)
			continue
		}
		texts = append(texts, text(item))
	}
	return texts, last
}

// An iterator yields all items, or a gapless beginning of them and then the error.
func TestIteratorsWithAFaultAtEveryCall(t *testing.T) {
	for name, c := range map[string]struct {
		keys    int
		collect func(context.Context, *testing.T, backend.Backend) ([]string, error)
	}{
		"Keys": {backend.PageSize + 1, func(ctx context.Context, t *testing.T, b backend.Backend) ([]string, error) {
			return collectUntilError(t, backend.Keys(ctx, b, ""), func(key string) string { return key })
		}},
		"Values": {4 * backend.FirstPage, func(ctx context.Context, t *testing.T, b backend.Backend) ([]string, error) {
			return collectUntilError(t, backend.Values(ctx, b, ""), func(value []byte) string { return string(value) })
		}},
		"Items": {4 * backend.FirstPage, func(ctx context.Context, t *testing.T, b backend.Backend) ([]string, error) {
			return collectUntilError(t, backend.Items(ctx, b, ""), func(e *backend.Entry) string { return e.Key })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			atEveryCall(t, func(ctx context.Context, t *testing.T, r *faultyReader) {
				want := make([]string, c.keys)
				for i := range want {
					want[i] = fmt.Sprintf("%04d", i)
					set(t, r, want[i], want[i])
				}
				got, err := c.collect(ctx, t, r)
				if r.struck() {
					r.fault.check(t, err)
					require.Less(t, len(got), len(want))
					want = want[:len(got)]
				} else {
					require.NoError(t, err)
				}
				require.Equal(t, want, got)
			})
		})
	}
}

// Follow gets over a fault that passes without missing a change, and ends with any other. It never yields a part of
// the first map.
func TestFollowWithAFaultAtEveryCall(t *testing.T) {
	for name, wrap := range map[string]func(*faultyReader) backend.Backend{
		"a feed": func(r *faultyReader) backend.Backend { return r },
		"a feed that forgets": func(r *faultyReader) backend.Backend {
			r.SetChangeLogSize(1)
			return r
		},
		"only watches": func(r *faultyReader) backend.Backend {
			return struct {
				backend.Backend
				backend.Watcher
			}{r, r}
		},
	} {
		t.Run(name, func(t *testing.T) {
			atEveryCall(t, func(ctx context.Context, t *testing.T, r *faultyReader) {
				err := followTwoRounds(ctx, t, wrap(r))
				if !r.struck() || r.fault.passes {
					require.NoError(t, err)
					return
				}
				r.fault.check(t, err)
			})
		})
	}
}

// followTwoRounds changes some keys twice, and checks that each batch of Follow brings a copy up to date.
func followTwoRounds(ctx context.Context, t *testing.T, b backend.Backend) (last error) {
	want, have := map[string]string{}, map[string]string{}
	for i := range backend.FirstPage + 1 {
		want[fmt.Sprint(i)] = "old"
		set(t, b, fmt.Sprint(i), "old")
	}
	round := 0
	for batch, err := range backend.Follow(ctx, b, "") {
		require.NoError(t, last, "the iteration goes on after an error")
		last = err
		if err != nil {
			require.Nil(t, batch)
			continue
		}
		for key, e := range batch {
			delete(have, key)
			if e != nil {
				have[key] = string(e.Value)
			}
		}
		require.Equal(t, want, have, "round %d", round)
		round++
		if round > 2 {
			return nil
		}
		for _, key := range []string{"0", fmt.Sprint("added", round)} {
			want[key] = fmt.Sprint("round ", round)
			set(t, b, key, want[key])
		}
		delete(want, fmt.Sprint(round))
		require.NoError(t, b.Delete(t.Context(), fmt.Sprint(round), backend.DeleteOptions{}))
	}
	require.Error(t, last, "the iteration has ended without an error")
	return last
}
