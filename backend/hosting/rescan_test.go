package hosting

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// unreadable is a store whose listings can be made slow, or made to fail. It has no change feed until it is
// upgraded.
type unreadable struct {
	*memory.Store
	mu    sync.Mutex
	fails bool
	// cutOff makes the follower's probes fail as well.
	cutOff bool
	takes  time.Duration
	// pages records the size of each listing.
	pages    []int
	upgraded atomic.Bool
}

func (u *unreadable) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	if !u.upgraded.Load() {
		return nil, backend.Errorf(backend.Unsupported, q.Prefix, "the ring is at level 2")
	}
	return u.Store.Changes(ctx, q)
}

func (u *unreadable) put(t *testing.T, key string) {
	t.Helper()
	write(t, u, key)
}

func (u *unreadable) set(fails bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.fails = fails
}

func (u *unreadable) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	u.mu.Lock()
	fails, cutOff, takes := u.fails, u.cutOff, u.takes
	u.mu.Unlock()
	if q.Prefix == probePrefix && !cutOff {
		return u.Store.List(ctx, q)
	}
	if fails || cutOff {
		takes = time.Hour
	}
	select {
	case <-time.After(takes):
		r, err := u.Store.List(ctx, q)
		if err == nil {
			u.mu.Lock()
			defer u.mu.Unlock()
			u.pages = append(u.pages, r.Size())
		}
		return r, err
	case <-ctx.Done():
		return nil, backend.Errorf(backend.NoQuorum, q.Prefix, "too few members: %w", ctx.Err())
	}
}

// rescanning runs test in a synctest bubble, with a store over u whose timeout is one second.
func rescanning(t *testing.T, u *unreadable, test func(t *testing.T, s *Store, r *record)) {
	synctest.Test(t, func(t *testing.T) {
		u.Store = newMemory()
		r := &record{}
		s, err := New(u, map[string]string{"timeout": "1s"}, hclog.New(&hclog.LoggerOptions{Output: r}))
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		test(t, s, r)
	})
}

// An idle storage reports nothing. If the storage changes but cannot be read, every cached key is reported.
func TestRescanWhenScansFail(t *testing.T) {
	u := &unreadable{}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		put := func(key string) { u.put(t, key) }
		put("a")
		put("b")
		s.Follow(r.changed)
		read(t, s, "a", "b")
		elapse(time.Minute)
		named, log := r.take()
		require.Empty(t, named)
		require.Contains(t, log, "this server scans all keys after each change")

		u.set(true)
		put("a")
		elapse(30 * time.Second)
		named, log = r.take()
		require.Equal(t, []string{"a b"}, named, "once")
		require.Contains(t, log, "[WARN]")
		require.Contains(t, log, "cannot tell which keys have changed")
		require.NotContains(t, log, "[ERROR]")
		put("c")
		elapse(outageLogInterval)
		named, log = r.take()
		require.Empty(t, named, "the host has cached nothing since")
		require.Contains(t, log, "[ERROR]", "the failure persists")

		u.set(false)
		elapse(10 * time.Second)
		named, _ = r.take()
		require.Equal(t, []string{"a c"}, named)
		put("b")
		elapse(10 * time.Second)
		named, log = r.take()
		require.Equal(t, []string{"b"}, named)
		require.Empty(t, log)
	})
}

// A host that is waiting for the first scan logs that.
func TestRescanWhenFirstScanFails(t *testing.T) {
	u := &unreadable{fails: true}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		follows := make(chan struct{})
		go func() {
			defer close(follows)
			s.Follow(r.changed)
		}()
		elapse(10 * time.Second)
		_, log := r.take()
		require.Contains(t, log, "still cannot tell which keys have changed")
		u.set(false)
		<-follows
	})
}

// A scan may take longer than the operation timeout.
func TestRescanReadsSlowly(t *testing.T) {
	u := &unreadable{takes: 700 * time.Millisecond}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		for i := range backend.PageSize + 1 {
			require.NoError(t, s.Put(t.Context(), fmt.Sprintf("k/%04d", i), nil, false))
		}
		s.Follow(r.changed)
		u.put(t, "k/0007")
		elapse(time.Minute)
		named, log := r.take()
		require.Equal(t, []string{"k/0007"}, named)
		require.NotContains(t, log, "cannot tell")
	})
}

// Large values are read in smaller pages.
func TestRescanReadsLargeValues(t *testing.T) {
	u := &unreadable{}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		value := make([]byte, 200<<10)
		for i := range 3 * FirstPage {
			require.NoError(t, s.Put(t.Context(), fmt.Sprintf("k/%04d", i), value, false))
		}
		s.Follow(r.changed)
		require.Greater(t, u.pages[0], backend.PageBytes, "the size of the first page's values was unknown")
		require.Greater(t, len(u.pages), 4)
		for _, size := range u.pages[1:] {
			require.LessOrEqual(t, size, backend.PageBytes)
		}
	})
}

// belated is a store whose changes do not raise the watch index. For 20 s after a change, Watch wakes up
// with the same index, which looks like a spurious wakeup.
type belated struct {
	*unreadable
	met   time.Time
	moved chan struct{}
}

func (b *belated) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	const index = 7
	b.mu.Lock()
	met, moved := b.met, b.moved
	b.mu.Unlock()
	var again <-chan time.Time
	if !met.IsZero() && time.Since(met) < 20*time.Second {
		again = time.After(time.Second)
	}
	if q.After != index {
		return index, nil
	}
	select {
	case <-moved:
	case <-again:
	case <-ctx.Done():
		return 0, backend.Errorf(backend.NoQuorum, "", "nothing happened: %w", ctx.Err())
	}
	return index, nil
}

func (b *belated) meet() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.moved)
	b.met, b.moved = time.Now(), make(chan struct{})
}

// A change to a key that a long scan has already passed is not missed.
func TestRescanMissesNothingWhileItReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const page = 22 * time.Second
		b := &belated{unreadable: &unreadable{Store: newMemory()}, moved: make(chan struct{})}
		r := &record{}
		s, err := New(b, map[string]string{"timeout": "60s"}, hclog.New(&hclog.LoggerOptions{Output: r}))
		require.NoError(t, err)
		put := func(key string) { b.put(t, key) }
		for i := range FirstPage + 1 { // Two pages.
			put(fmt.Sprintf("k/%04d", i))
		}
		s.Follow(r.changed)
		b.mu.Lock()
		b.takes = page
		b.mu.Unlock()
		elapse(time.Minute)
		put("k/0001")
		b.meet()
		elapse(page + time.Second) // The first page has been read.
		put("k/0000")
		b.meet()
		elapse(5 * time.Minute)
		named, _ := r.take()
		require.Equal(t, []string{"k/0001", "k/0000"}, named)
		require.NoError(t, s.Close())
	})
}

// A key that is created and deleted between two scans is in neither of them. A standby that read it in the
// meantime must still drop it, however it read it.
func TestRescanShortLivedKeyIsInvalidated(t *testing.T) {
	const key = "tokens/root"
	for name, serve := range map[string]func(*testing.T, *Store) error{
		"get": func(t *testing.T, s *Store) error {
			_, err := s.Get(t.Context(), key)
			return err
		},
		"list": func(t *testing.T, s *Store) error {
			_, err := s.List(t.Context(), "tokens/", "", 0)
			return err
		},
		"put": func(t *testing.T, s *Store) error { return s.Put(t.Context(), key, []byte("cached"), false) },
		"get in a transaction": func(t *testing.T, s *Store) error {
			_, err := s.Begin(false).Get(t.Context(), key)
			return err
		},
		"one-shot transaction": func(t *testing.T, s *Store) error {
			_, err := s.Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbGet, Key: key}}, false)
			return err
		},
		"list in a transaction": func(t *testing.T, s *Store) error {
			_, err := s.Begin(false).List(t.Context(), Query("tokens/", "", 0))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			u := &unreadable{}
			rescanning(t, u, func(t *testing.T, s *Store, r *record) {
				s.Follow(r.changed)
				u.put(t, "other")
				elapse(scanInterval / 2) // The follower has scanned and is now waiting.
				u.put(t, key)
				require.NoError(t, serve(t, s))
				require.NoError(t, u.Delete(t.Context(), key, backend.DeleteOptions{}))
				r.take()
				elapse(2 * scanInterval)
				named, _ := r.take()
				require.Equal(t, []string{key}, named)
			})
		})
	}
}

// The first scan may take long, and it does not see a key that is deleted meanwhile.
func TestRescanNamesReadDuringFirstScan(t *testing.T) {
	u := &unreadable{takes: scanInterval / 2}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		u.put(t, "deleted")
		go s.Follow(r.changed)
		synctest.Wait()
		_, err := s.Get(t.Context(), "deleted")
		require.NoError(t, err)
		require.NoError(t, u.Delete(t.Context(), "deleted", backend.DeleteOptions{}))
		elapse(time.Minute)
		named, _ := r.take()
		require.Equal(t, []string{"deleted"}, named)
	})
}

// To a watch, a ring without a quorum looks like one in which nothing changes.
func TestRescanNoticesAnOutage(t *testing.T) {
	u := &unreadable{}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		s.Follow(r.changed)
		read(t, s, "a")
		u.mu.Lock()
		u.cutOff = true
		u.mu.Unlock()
		elapse(maxLag)
		require.Equal(t, []string{"a"}, r.keys())
	})
}

// The scans stop when the ring is upgraded, and no change is lost in between.
func TestRescanSwitchesToTheFeed(t *testing.T) {
	u := &unreadable{}
	rescanning(t, u, func(t *testing.T, s *Store, r *record) {
		u.put(t, "unchanged")
		s.Follow(r.changed)
		read(t, s, "unchanged")
		u.mu.Lock()
		u.takes = 300 * time.Millisecond
		u.mu.Unlock()
		var want []string
		for i := range 100 {
			u.upgraded.Store(i >= 30)
			want = append(want, fmt.Sprintf("k/%02d", i))
			u.put(t, want[i])
			elapse(100 * time.Millisecond)
		}
		require.Equal(t, want, r.keys())

		scans := len(u.pages)
		u.put(t, "later")
		elapse(batchPause)
		require.Equal(t, []string{"later"}, r.keys())
		elapse(time.Minute)
		require.Len(t, u.pages, scans)
	})
}

// impatient is a store that, like a node of the ring, wakes a watcher that returns a second or more after its
// last call has timed out.
type impatient struct {
	*unreadable
	timedOut time.Time
}

func (i *impatient) Watch(ctx context.Context, q backend.WatchQuery) (uint64, error) {
	if left := i.timedOut; !left.IsZero() && time.Since(left) >= time.Second {
		i.timedOut = time.Time{}
		return q.After, nil
	}
	index, err := i.Store.Watch(ctx, q)
	if err != nil {
		i.timedOut = time.Now()
	}
	return index, err
}

// A scan that outlasts a watch does not cause another scan.
func TestRescanEndsAfterALongScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &impatient{unreadable: &unreadable{Store: newMemory(), takes: 45 * time.Second}}
		s, err := New(i, map[string]string{"timeout": "60s"}, hclog.NewNullLogger())
		require.NoError(t, err)
		defer func() { require.NoError(t, s.Close()) }()
		for n := range FirstPage + 1 { // Two pages.
			i.put(t, fmt.Sprintf("k/%04d", n))
		}
		s.Follow((&record{}).changed)
		elapse(10 * time.Minute)
		i.mu.Lock()
		defer i.mu.Unlock()
		require.Len(t, i.pages, 2)
	})
}
