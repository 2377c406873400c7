package hosting

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

// A record collects a store's log.
type record struct {
	mu  sync.Mutex
	log bytes.Buffer
}

func (r *record) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

// take returns the log since the previous call.
func (r *record) take() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer r.log.Reset()
	return r.log.String()
}

// elapse advances the fake clock by d and waits for everything that falls due.
func elapse(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// A feedFault is a way in which a change feed fails.
type feedFault int32

const (
	feedWorks feedFault = iota
	feedFails
	// feedHangs ignores the context until the fault ends, like a call into a frozen node.
	feedHangs
	feedMissing
)

// faulty is a store that counts its calls, and whose change feed and gets can be disturbed.
type faulty struct {
	*memory.Store
	fault                atomic.Int32
	changes, lists, gets atomic.Int64
	// getDelay is how long a get holds back what it has read.
	getDelay atomic.Int64
}

func (f *faulty) set(fault feedFault) { f.fault.Store(int32(fault)) }

func (f *faulty) is(fault feedFault) bool { return f.fault.Load() == int32(fault) }

func (f *faulty) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	f.changes.Add(1)
	if f.is(feedMissing) {
		return nil, backend.Errorf(backend.Unsupported, q.Prefix, "the ring is at level 2")
	}
	r, err := f.Store.Changes(ctx, q)
	for f.is(feedHangs) {
		<-time.After(100 * time.Millisecond)
	}
	if f.is(feedFails) {
		return nil, backend.Errorf(backend.NoQuorum, q.Prefix, "too few members")
	}
	return r, err
}

func (f *faulty) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	f.lists.Add(1)
	return f.Store.List(ctx, q)
}

func (f *faulty) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	f.gets.Add(1)
	e, err := f.Store.Get(ctx, key, opts)
	if delay := time.Duration(f.getDelay.Load()); delay > 0 {
		_ = sleep.For(ctx, delay)
	}
	if ctx.Err() != nil {
		return nil, backend.Errorf(backend.NoQuorum, key, "too few members: %w", ctx.Err())
	}
	return e, err
}

// following runs test in a synctest bubble, with a store over a faulty backend.
func following(t *testing.T, stanza map[string]string, test func(t *testing.T, f *faulty, s *Store, r *record)) {
	synctest.Test(t, func(t *testing.T) {
		f, r := &faulty{Store: newMemory()}, &record{}
		s, err := New(f, stanza, hclog.New(&hclog.LoggerOptions{Output: r}))
		require.NoError(t, err)
		defer func() {
			f.set(feedWorks)
			require.NoError(t, s.Close())
		}()
		test(t, f, s, r)
	})
}

// write changes keys behind the back of the store under test.
func write(t *testing.T, b backend.Backend, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := b.Put(t.Context(), key, nil, backend.PutOptions{})
		require.NoError(t, err)
	}
}

func read(t *testing.T, s *Store, keys ...string) {
	t.Helper()
	for _, key := range keys {
		_, err := s.Get(t.Context(), key)
		require.NoError(t, err)
	}
}
