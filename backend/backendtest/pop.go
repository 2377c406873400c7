package backendtest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxLeftovers is the maximum number of keys that a backend may hold before Run.
const maxLeftovers = 10_000

var popCases = []testCase{
	{"PopItem gives every key once and then nothing", func(c *check) {
		c.drain()
		want := map[string]string{}
		for i := range 20 {
			name := fmt.Sprint("item", i)
			c.put(name, name)
			want[c.key(name)] = name
		}
		for range 20 {
			e, err := c.b.PopItem(c.ctx)
			require.NoError(c, err)
			require.NotNil(c, e)
			value, ok := want[e.Key]
			require.True(c, ok, "%q was popped before or never put", e.Key)
			require.Equal(c, value, string(e.Value))
			delete(want, e.Key)
		}
		for range 2 {
			e, err := c.b.PopItem(c.ctx)
			require.NoError(c, err)
			require.Nil(c, e)
		}
	}},
	{"PopItem gives a key to one of many callers", func(c *check) {
		c.drain()
		c.popConcurrently(c.b.PopItem)
	}},
	{"PopUnder gives each key of its prefix to one of many callers", func(c *check) {
		c.put("before", "stays")
		c.popConcurrently(func(ctx context.Context) (*backend.Entry, error) { return backend.PopUnder(ctx, c.b, c.key("item")) })
		require.Equal(c, "stays", string(c.get("before").Value))
	}},
	{"a canceled pop loses no value", func(c *check) {
		c.drain()
		for name, pop := range map[string]func(ctx context.Context, key string) (*backend.Entry, error){
			"Pop":      c.b.Pop,
			"PopItem":  func(ctx context.Context, _ string) (*backend.Entry, error) { return c.b.PopItem(ctx) },
			"PopUnder": func(ctx context.Context, key string) (*backend.Entry, error) { return backend.PopUnder(ctx, c.b, key) },
		} {
			c.put(name, "job")
			c.cancelLaterAndLater(func(ctx context.Context) (done bool) {
				e, err := pop(ctx, c.key(name))
				if e == nil {
					require.Error(c, err, name)
					require.NotEqual(c, backend.UnknownOutcome, backend.CodeOf(err), "%s: %v", name, err)
					require.Equal(c, "job", string(c.get(name).Value), "%s: %v", name, err)
				}
				return e != nil
			})
			require.NoError(c, c.b.Delete(c.ctx, c.key(name), backend.DeleteOptions{}))
		}
	}},
	{"Pop of a missing key returns nil without an error", func(c *check) {
		e, err := c.b.Pop(c.ctx, c.key("none"))
		require.NoError(c, err)
		require.Nil(c, e)
	}},
	{"Pop returns and removes the entry", func(c *check) {
		index, err := c.b.Put(c.ctx, c.key("k"), []byte("value"), backend.PutOptions{Flags: 7})
		require.NoError(c, err)
		c.put("other", "stays")
		e, err := c.b.Pop(c.ctx, c.key("k"))
		require.NoError(c, err)
		require.Equal(c, &backend.Entry{Key: c.key("k"), Value: []byte("value"), Flags: 7, CreateIndex: index, ModifyIndex: index}, e)
		c.missing("k")
		e, err = c.b.Pop(c.ctx, c.key("k"))
		require.NoError(c, err)
		require.Nil(c, e)
		require.Equal(c, "stays", string(c.get("other").Value))
	}},
	{"GetOr and PopOr fall back for a missing key only", func(c *check) {
		c.put("empty", "")
		fallback := []byte("fallback")
		for _, or := range []struct {
			name string
			do   func(key string) ([]byte, error)
		}{
			{"GetOr", func(key string) ([]byte, error) { return backend.GetOr(c.ctx, c.b, key, fallback) }},
			{"PopOr", func(key string) ([]byte, error) { return backend.PopOr(c.ctx, c.b, key, fallback) }},
		} {
			v, err := or.do(c.key("none"))
			require.NoError(c, err, or.name)
			require.Equal(c, fallback, v, or.name)
			v, err = or.do(c.key("empty"))
			require.NoError(c, err, or.name)
			require.Empty(c, v, or.name)
			_, err = or.do("")
			c.fails(err, backend.Invalid, "")
		}
		c.missing("empty")
	}},
	{"Pop gives a value to exactly one of many callers", func(c *check) {
		for round := range 10 {
			name, value := fmt.Sprint("k", round), fmt.Sprint("value", round)
			c.put(name, value)
			var got atomic.Int32
			c.parallel(8, func(int) error {
				e, err := c.b.Pop(c.ctx, c.key(name))
				if err != nil || e == nil {
					return err
				}
				if string(e.Value) != value {
					return fmt.Errorf("popped %q and not %q", e.Value, value)
				}
				got.Add(1)
				return nil
			})
			require.Equal(c, int32(1), got.Load(), "callers that got the value")
			c.missing(name)
		}
	}},
}

// cancelLaterAndLater repeats a call until it is done. Its context is canceled a little later each time.
func (c *check) cancelLaterAndLater(call func(context.Context) (done bool)) {
	for delay, done := 10*time.Microsecond, false; !done; delay += delay / 2 {
		ctx, cancel := context.WithCancel(c.ctx)
		timer := time.AfterFunc(delay, cancel)
		done = call(ctx)
		timer.Stop()
		cancel()
	}
}

// drain pops every key in the backend. No other case runs at the same time.
func (c *check) drain() {
	c.Helper()
	seen := map[string]bool{}
	for range maxLeftovers {
		e, err := c.b.PopItem(c.ctx)
		require.NoError(c, err)
		if e == nil {
			return
		}
		require.False(c, seen[e.Key], "%q was popped before", e.Key)
		seen[e.Key] = true
	}
	c.Fatalf("PopItem still finds keys after %d", maxLeftovers)
}

// popConcurrently stores keys whose names begin with "item", and requires that concurrent calls of pop return each once.
func (c *check) popConcurrently(pop func(context.Context) (*backend.Entry, error)) {
	keys := c.numbered("item", 32)
	c.fill(keys)
	popped := make([][]string, 4)
	indeterminate := make([][]string, len(popped)) // A busy ring may not know whether it popped these keys.
	c.parallel(len(popped), func(w int) error {
		var about *backend.Error
		for len(popped[w]) <= len(keys) {
			e, err := pop(c.ctx)
			switch {
			case retryable(err) && c.ctx.Err() == nil:
			case errors.As(err, &about) && about.Code == backend.UnknownOutcome:
				indeterminate[w] = append(indeterminate[w], about.Key)
			case err != nil:
				return err
			case e == nil:
				return nil
			default:
				popped[w] = append(popped[w], e.Key)
			}
		}
		return fmt.Errorf("popped more than the %d keys that exist", len(keys))
	})
	all := slices.Concat(popped...)
	for _, key := range slices.Concat(indeterminate...) {
		if !slices.Contains(all, key) {
			all = append(all, key)
		}
	}
	require.ElementsMatch(c, keys, all)
}
