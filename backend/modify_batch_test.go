package backend_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// modifyFor has some callers at each host call Modify for a second, and returns the number of calls and the longest.
func modifyFor(t *testing.T, hosts, callersEach int) (calls int, slowest time.Duration) {
	store, began := newStore(t), time.Now()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for host := range hosts {
		l := newLink(t, store, uint64(host))
		for range callersEach {
			wg.Go(func() {
				for time.Since(began) < time.Second {
					start := time.Now()
					_, err := backend.Modify(t.Context(), l, "k", backend.PutOptions{}, appendX)
					assert.NoError(t, err)
					mu.Lock()
					calls, slowest = calls+1, max(slowest, time.Since(start))
					mu.Unlock()
				}
			})
		}
	}
	wg.Wait()
	require.Len(t, valueOf(t, store, "k"), calls)
	return calls, slowest
}

func TestMoreCallersOfModifyGetMoreDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, slowest := modifyFor(t, 1, 1)
		require.Equal(t, 2*time.Millisecond, slowest, "a single caller waits only for its read and its write")
		few, slowest := modifyFor(t, 3, 1)
		require.Greater(t, few, one)
		require.Less(t, slowest, 200*time.Millisecond)
		many, slowest := modifyFor(t, 3, 16)
		require.Greater(t, many, 10*one)
		require.Less(t, slowest, 200*time.Millisecond)
	})
}

// A modifyCall is a call of Modify in a goroutine of its own, with its results.
type modifyCall struct {
	ctx    context.Context
	opts   backend.PutOptions
	change func(*backend.Entry) ([]byte, error)

	value    string
	err      error
	panicked any
	took     time.Duration
}

// modifyTogether starts the calls in order while the first is reading, and waits for them.
func modifyTogether(t *testing.T, b backend.Backend, calls ...*modifyCall) {
	var wg sync.WaitGroup
	began := time.Now()
	for _, c := range calls {
		if c.ctx == nil {
			c.ctx = t.Context()
		}
		if c.change == nil {
			c.change = appendX
		}
		wg.Go(func() {
			defer func() { c.panicked, c.took = recover(), time.Since(began) }()
			value, err := backend.Modify(c.ctx, b, "k", c.opts, c.change)
			c.value, c.err = string(value), err
		})
		synctest.Wait()
	}
	wg.Wait()
}

func requireStored(t *testing.T, want string, c *modifyCall) {
	t.Helper()
	require.NoError(t, c.err)
	require.Equal(t, want, c.value)
}

func TestBatchAppliesEachCallersOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		var seen *backend.Entry
		calls := []*modifyCall{
			{opts: backend.PutOptions{Flags: 7, ExpiresAfter: time.Minute}},
			{opts: backend.PutOptions{ExpiresAfter: -time.Hour}},
			{change: func(*backend.Entry) ([]byte, error) { return make([]byte, backend.DefaultMaxValueSize+1), nil }},
			{opts: backend.PutOptions{ExpiresAfter: time.Hour}},
			{change: func(old *backend.Entry) ([]byte, error) { seen = old.Clone(); return appendX(old) }},
		}
		modifyTogether(t, newLink(t, store, 0), calls...)
		requireStored(t, "x", calls[0])
		require.ErrorIs(t, calls[1].err, backend.ErrInvalid)
		require.ErrorIs(t, calls[2].err, backend.ErrTooLarge)
		requireStored(t, "xx", calls[3])
		requireStored(t, "xxx", calls[4])
		require.Equal(t, 2*time.Millisecond, calls[4].took)
		e, err := store.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		for _, e := range []*backend.Entry{seen, e} {
			require.EqualValues(t, 7, e.Flags)
			require.Equal(t, time.Hour, e.ExpiresAfter)
		}
	})
}

func TestBatchAdmitsNoFormerHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, ctx := newStore(t), t.Context()
		var fences []backend.PutOptions
		for i := range 2 {
			lock, err := store.Lock(ctx, backend.LockOptions{Key: "lock"})
			require.NoError(t, err)
			require.NoError(t, store.Fence(ctx, backend.FenceOf(lock)))
			fences = append(fences, backend.PutOptions{Fence: backend.FenceOf(lock)})
			if i == 0 {
				require.NoError(t, lock.Unlock(ctx))
			}
		}
		former, current := fences[0], fences[1]
		calls := []*modifyCall{{}, {opts: former}, {opts: current}, {opts: former}, {}, {opts: current}}
		modifyTogether(t, newLink(t, store, 0), calls...)
		for _, c := range calls {
			require.Equal(t, c.opts == former, errors.Is(c.err, backend.ErrFenced), c.err)
		}
		require.Equal(t, "xxxx", valueOf(t, store, "k"))
	})
}

// Of the callers that expect the same version, or no key, only one may succeed.
func TestBatchShowsNoVersionTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		var expected uint64
		change := func(old *backend.Entry) ([]byte, error) {
			if old != nil && old.ModifyIndex != expected {
				return nil, errRefused
			}
			return appendX(old)
		}
		for _, want := range []string{"x", "xx"} {
			first, second := &modifyCall{change: change}, &modifyCall{change: change}
			modifyTogether(t, newLink(t, store, 0), first, second)
			requireStored(t, want, first)
			require.Same(t, errRefused, second.err)
			e, err := store.Get(t.Context(), "k", backend.GetOptions{})
			require.NoError(t, err)
			expected = e.ModifyIndex
		}
	})
}

// hookedLink is a link whose reads are answered a millisecond late, and whose writes pass through a hook.
type hookedLink struct {
	*link
	put func(ctx context.Context, value []byte, put func() (uint64, error)) (uint64, error)
}

func (h *hookedLink) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	defer func() { <-time.After(time.Millisecond) }()
	return h.Store.Get(ctx, key, opts)
}

func (h *hookedLink) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return h.put(ctx, value, func() (uint64, error) { return h.link.Put(ctx, key, value, opts) })
}

func refuseIfPresent(old *backend.Entry) ([]byte, error) {
	if old != nil {
		return nil, errRefused
	}
	return []byte("y"), nil
}

func TestRefusalNeedsAnEntryThatWasStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &hookedLink{newLink(t, newStore(t), 0), func(_ context.Context, value []byte, put func() (uint64, error)) (uint64, error) {
			if value[0] == 'x' {
				return 0, backend.Errorf(backend.UnknownOutcome, "k", "the request was lost")
			}
			return put()
		}}
		first, refuser, second := &modifyCall{}, &modifyCall{change: refuseIfPresent}, &modifyCall{}
		modifyTogether(t, b, first, refuser, second)
		require.ErrorIs(t, first.err, backend.ErrUnknownOutcome)
		require.ErrorIs(t, second.err, backend.ErrUnknownOutcome)
		requireStored(t, "y", refuser)
	})
}

func TestRefusalNeedsAnEntryFromDuringTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		set(t, store, "k", "v")
		b := &hookedLink{newLink(t, store, 0), func(_ context.Context, _ []byte, put func() (uint64, error)) (uint64, error) { return put() }}
		var early sync.WaitGroup
		early.Go(func() {
			_, err := backend.Modify(t.Context(), b, "k", backend.PutOptions{}, refuseIfPresent)
			assert.Same(t, errRefused, err)
		})
		synctest.Wait()
		require.NoError(t, store.Delete(t.Context(), "k", backend.DeleteOptions{}))
		late := &modifyCall{change: refuseIfPresent}
		modifyTogether(t, b, late)
		requireStored(t, "y", late)
		early.Wait()
	})
}

func TestBatchBlamesOnlyTheCallerThatTheStoreRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &hookedLink{newLink(t, newStore(t), 0), func(_ context.Context, value []byte, put func() (uint64, error)) (uint64, error) {
			if value[0] != 'x' {
				return 0, backend.Errorf(backend.Invalid, "k", "not this value")
			}
			return put()
		}}
		good, bad := &modifyCall{}, &modifyCall{change: func(*backend.Entry) ([]byte, error) { return []byte("y"), nil }}
		modifyTogether(t, b, good, bad)
		requireStored(t, "x", good)
		require.ErrorIs(t, bad.err, backend.ErrInvalid)
	})
}

func TestEachCallerOfABatchHasItsOwnContext(t *testing.T) {
	for _, c := range []struct {
		name           string
		timeout, write time.Duration
		code           backend.Code
		last           string
	}{
		{"during the read", time.Microsecond, 0, backend.NoQuorum, "x"},
		{"during a write", 10 * time.Millisecond, 500 * time.Millisecond, 0, "xxx"},
		{"during a write that hangs", 10 * time.Millisecond, time.Hour, backend.UnknownOutcome, "xxx"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var b backend.Backend = newLink(t, newStore(t), 0)
				if c.write > 0 {
					b = &hookedLink{b.(*link), func(_ context.Context, _ []byte, put func() (uint64, error)) (uint64, error) {
						<-time.After(c.write)
						return put()
					}}
				}
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				first, second, patient := &modifyCall{ctx: ctx}, &modifyCall{ctx: ctx}, &modifyCall{}
				modifyTogether(t, b, first, second, patient)
				for _, hasty := range []*modifyCall{first, second} {
					require.Equal(t, c.code, backend.CodeOf(hasty.err))
					require.LessOrEqual(t, hasty.took, c.timeout+time.Second)
				}
				requireStored(t, c.last, patient)
			})
		})
	}
}

func TestWriteOfABatchEndsWithItsLastCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan time.Time, 1)
		b := &hookedLink{newLink(t, newStore(t), 0), func(ctx context.Context, _ []byte, _ func() (uint64, error)) (uint64, error) {
			<-ctx.Done()
			ended <- time.Now()
			return 0, backend.Errorf(backend.UnknownOutcome, "k", "no answer")
		}}
		var calls []*modifyCall
		for _, timeout := range []time.Duration{time.Minute, time.Hour, time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			calls = append(calls, &modifyCall{ctx: ctx})
		}
		began := time.Now()
		modifyTogether(t, b, calls...)
		require.Equal(t, time.Hour+time.Second, (<-ended).Sub(began))
	})
}

func TestFunctionThatMisbehavesHarmsNoOtherCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLink(t, newStore(t), 0)
		var blocked, nested sync.Once
		panics := &modifyCall{change: func(*backend.Entry) ([]byte, error) { panic(errRefused) }}
		exits := &modifyCall{change: func(*backend.Entry) ([]byte, error) { runtime.Goexit(); return nil, nil }}
		scribbles := &modifyCall{change: func(old *backend.Entry) ([]byte, error) { clear(old.Value); return nil, errRefused }}
		blocks := &modifyCall{change: func(old *backend.Entry) ([]byte, error) {
			blocked.Do(func() { <-time.After(time.Hour) })
			return appendX(old)
		}}
		nests := &modifyCall{change: func(old *backend.Entry) ([]byte, error) {
			nested.Do(func() {
				_, err := backend.Modify(t.Context(), b, "k", backend.PutOptions{}, appendX)
				assert.NoError(t, err)
			})
			return appendX(old)
		}}
		first, last := &modifyCall{}, &modifyCall{}
		modifyTogether(t, b, panics, first, exits, scribbles, blocks, nests, last)
		require.Same(t, errRefused, panics.panicked)
		for _, c := range []*modifyCall{first, nests, last} {
			require.NoError(t, c.err)
			require.Less(t, c.took, 300*time.Millisecond)
		}
		requireStored(t, "xxxxx", blocks)
	})
}

func TestSlowFunctionsAllFinish(t *testing.T) {
	for _, c := range []struct {
		each              time.Duration
		callers, maxCalls int
	}{{time.Minute, 1, 1}, {300 * time.Millisecond, 10, 20}, {time.Minute, 3, 12}} {
		t.Run(fmt.Sprint(c.callers, " of ", c.each), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := newStore(t)
				var count atomic.Int64
				var calls []*modifyCall
				for range c.callers {
					calls = append(calls, &modifyCall{change: func(old *backend.Entry) ([]byte, error) {
						count.Add(1)
						<-time.After(c.each)
						return appendX(old)
					}})
				}
				modifyTogether(t, newLink(t, store, 0), calls...)
				require.Len(t, valueOf(t, store, "k"), c.callers)
				require.LessOrEqual(t, int(count.Load()), c.maxCalls)
			})
		})
	}
}
