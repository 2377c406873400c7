package hosting

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// caching runs a test at an active server that follows the change feed, and has read the key "k".
func caching(t *testing.T, test func(t *testing.T, f *faulty, s *Store, l *Lock)) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, r *record) {
		write(t, f, "k")
		standby(s, r)
		l := becomeActive(t, s)
		elapse(time.Second)
		read(t, s, "k")
		require.True(t, isCached(s, "k"))
		test(t, f, s, l)
	})
}

func isCached(s *Store, key string) bool {
	_, ok := s.Cached(key)
	return ok
}

// writesOfK are the ways in which a store can change the key "k".
var writesOfK = map[string]func(context.Context, *Store) error{
	"put":    func(ctx context.Context, s *Store) error { return s.Put(ctx, "k", []byte("new"), false) },
	"delete": func(ctx context.Context, s *Store) error { return s.Delete(ctx, "k", true) },
	"one-shot": func(ctx context.Context, s *Store) error {
		_, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbSet, Key: "k"}}, false)
		return err
	},
	"tree": func(ctx context.Context, s *Store) error {
		_, err := s.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree}}, true)
		return err
	},
	"commit": func(ctx context.Context, s *Store) error {
		tx := s.Begin(false)
		return errors.Join(tx.Delete("k", false), tx.Commit(ctx))
	},
}

func TestTransactionsReuseCachedEntries(t *testing.T) {
	caching(t, func(t *testing.T, f *faulty, s *Store, _ *Lock) {
		read(t, s, "missing")
		elapse(time.Minute)
		gets := f.gets.Load()
		tx := s.Begin(false)
		readAll(t, tx, "k", "missing")
		require.NoError(t, tx.Put("k", nil, false))
		require.NoError(t, tx.Commit(t.Context()))
		require.Equal(t, gets, f.gets.Load())
	})
}

func TestCachedValuesAreNotShared(t *testing.T) {
	caching(t, func(t *testing.T, _ *faulty, s *Store, _ *Lock) {
		require.NoError(t, s.Put(t.Context(), "k", []byte("v"), false))
		elapse(time.Second)
		for _, get := range []func(context.Context, string) (*backend.Entry, error){s.Get, s.Begin(true).Get, s.Begin(true).Get} {
			e, err := get(t.Context(), "k")
			require.NoError(t, err)
			require.Equal(t, "v", string(e.Value))
			clear(e.Value)
		}
	})
}

// The feed is stuck, so that only the write itself can evict the key.
func TestOwnWritesEvictAtOnce(t *testing.T) {
	for name, write := range writesOfK {
		t.Run(name, func(t *testing.T) {
			caching(t, func(t *testing.T, f *faulty, s *Store, _ *Lock) {
				f.set(feedHangs)
				f.getDelay.Store(int64(time.Second))
				var slow sync.WaitGroup
				slow.Go(func() { _, _ = s.Get(t.Context(), "k") })
				synctest.Wait()
				require.NoError(t, write(t.Context(), s))
				require.False(t, isCached(s, "k"))
				slow.Wait()
				require.False(t, isCached(s, "k"), "the read began before the write")
				require.Empty(t, s.writes.cache.writing)
				require.Zero(t, s.writes.cache.deletingTrees)
			})
		})
	}
}

// slowWrites calls before at the start of every write.
type slowWrites struct {
	*memory.Store
	before func()
}

func (b *slowWrites) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	b.before()
	return b.Store.Put(ctx, key, value, opts)
}

func (b *slowWrites) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	b.before()
	return b.Store.Delete(ctx, key, opts)
}

func (b *slowWrites) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	b.before()
	return b.Store.Txn(ctx, ops)
}

func TestReadDuringAWriteIsNotCached(t *testing.T) {
	for name, write := range writesOfK {
		t.Run(name, func(t *testing.T) {
			b := &slowWrites{newMemory(), func() {}}
			s := storeOver(t, b)
			standby(s, &record{})
			becomeActive(t, s)
			b.before = func() {
				read(t, s, "k")
				require.False(t, isCached(s, "k"))
			}
			require.NoError(t, write(t.Context(), s))
		})
	}
}

// Until the feed reports such a write, a transaction may read the old entry, but cannot commit.
func TestWriteThatBypassesTheCache(t *testing.T) {
	for _, key := range []string{"k", "missing"} {
		for _, writes := range []bool{false, true} {
			caching(t, func(t *testing.T, f *faulty, s *Store, _ *Lock) {
				read(t, s, key)
				f.set(feedHangs)
				write(t, f, key)
				require.True(t, isCached(s, key))
				tx := s.Begin(false)
				readAll(t, tx, "uncached", key)
				if writes {
					require.NoError(t, tx.Put("other", nil, false))
				}
				require.ErrorIs(t, tx.Commit(t.Context()), backend.ErrTxnConflict)
			})
		}
	}
	caching(t, func(t *testing.T, f *faulty, s *Store, _ *Lock) {
		write(t, f, "k")
		elapse(activeBatchPause)
		require.False(t, isCached(s, "k"))
	})
}

func TestCacheNeedsTheFeed(t *testing.T) {
	for _, fault := range []feedFault{feedFails, feedHangs, feedLags, feedMissing} {
		caching(t, func(t *testing.T, f *faulty, s *Store, _ *Lock) {
			f.set(fault)
			elapse(maxLag + changesWait)
			read(t, s, "k")
			require.False(t, isCached(s, "k"), "fault %d", fault)
		})
	}
	s := storeOver(t, newMemory())
	becomeActive(t, s)
	read(t, s, "k")
	require.False(t, isCached(s, "k"))
}

func TestCacheEndsWithTheLock(t *testing.T) {
	for _, readAsStandby := range []bool{false, true} {
		caching(t, func(t *testing.T, f *faulty, s *Store, l *Lock) {
			f.set(feedHangs)
			require.NoError(t, l.Unlock())
			if readAsStandby {
				read(t, s, "k")
				require.False(t, isCached(s, "k"))
				require.Zero(t, s.writes.cache.size)
			}
			_, err := l.Lock(nil)
			require.NoError(t, err)
			require.False(t, isCached(s, "k"), "another server may have been active")
		})
	}
}

func TestCacheIsBounded(t *testing.T) {
	var c entryCache
	add := func(key string, size int) {
		c.fill(key, c.reserve(backend.Fence{}, key), &backend.Entry{Value: make([]byte, size)}, 0)
	}
	add("grows", 1)
	add("grows", maxCachedValue+1)
	require.Empty(t, c.slots)
	require.Zero(t, c.size)
	const fit = maxEntryCacheBytes / (maxCachedValue + entryOverhead + len("000"))
	for i := range 2 * fit {
		add(fmt.Sprintf("%03d", i), maxCachedValue)
	}
	require.Len(t, c.slots, fit)
	require.LessOrEqual(t, c.size, maxEntryCacheBytes)
}

// One writer counts up in two keys at once. No reader may see less than what was acknowledged or what it
// has seen before, in either key.
func TestCachedReadsAreLinearizable(t *testing.T) {
	s, ctx := storeOver(t, newMemory()), t.Context()
	standby(s, &record{})
	becomeActive(t, s)
	const last = 2000
	var acknowledged atomic.Int64
	errs := make([]error, 3)
	var readers sync.WaitGroup
	for i := range errs {
		readers.Go(func() {
			for n, seen := 0, int64(0); seen < last && errs[i] == nil && ctx.Err() == nil; n++ {
				least, got := max(seen, acknowledged.Load()), int64(0)
				e, err := s.Begin(true).Get(ctx, fmt.Sprint(n%2))
				if e != nil {
					got, err = strconv.ParseInt(string(e.Value), 10, 64)
				}
				if got < least {
					err = errors.Join(err, fmt.Errorf("read %d after %d", got, least))
				}
				seen, errs[i] = got, err
			}
		})
	}
	for n := range int64(last) {
		tx, value := s.Begin(false), fmt.Append(nil, n+1)
		require.NoError(t, errors.Join(tx.Put("0", value, false), tx.Put("1", value, false), tx.Commit(ctx)))
		acknowledged.Store(n + 1)
	}
	readers.Wait()
	require.NoError(t, errors.Join(errs...))
}
