package blocking

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

var (
	entries = backend.ListQuery{Prefix: "p/", Values: true}
	names   = backend.ListQuery{Prefix: "p/"}
	folders = backend.ListQuery{Prefix: "p/", Separator: "/"}
)

// A fixture is a set of followers of a memory backend. Keys that end in "hidden" belong to no view.
type fixture struct {
	*Followers
	t     *testing.T
	store *memory.Store
	// polls counts the calls of the feed, lists the listings, items their items, and gets the reads of single keys.
	polls, lists, items, gets atomic.Int64
	// edit, if set, may replace each result of the feed.
	edit atomic.Pointer[func(*backend.ChangesResult) error]
	// afterList, if set, runs after each listing.
	afterList atomic.Pointer[func()]
	// unlistable makes listings fail.
	unlistable atomic.Bool
	// trip is how long a listing takes, and a call of the feed after it has its result. It is set before any query.
	trip time.Duration
}

func withFixture(t *testing.T, test func(t *testing.T, f *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, store: memory.New(backend.DefaultLimits())}
		f.Followers = NewFollowers(f, time.Minute)
		t.Cleanup(func() {
			f.Close()
			require.Empty(t, f.byView)
			require.Zero(t, f.bytes)
			require.NoError(t, f.store.Close())
		})
		test(t, f)
	})
}

func forEachView(t *testing.T, test func(t *testing.T, f *fixture, q backend.ListQuery)) {
	for name, q := range map[string]backend.ListQuery{"entries": entries, "names": names, "folders": folders} {
		t.Run(name, func(t *testing.T) { withFixture(t, func(t *testing.T, f *fixture) { test(t, f, q) }) })
	}
}

func (f *fixture) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	f.polls.Add(1)
	res, err := f.store.Changes(ctx, q)
	if f.trip > 0 {
		<-time.After(f.trip)
	}
	if edit := f.edit.Load(); edit != nil && err == nil {
		err = (*edit)(res)
	}
	return res, err
}

func (f *fixture) editFeed(edit func(*backend.ChangesResult) error) { f.edit.Store(&edit) }

func visible(key string) bool { return !strings.HasSuffix(key, "hidden") }

func fits(all *backend.ListResult) bool { return all.Size() < 2*maxRereadBytes }

func (f *fixture) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if f.unlistable.Load() {
		return nil, backend.ErrNoQuorum
	}
	page, err := f.store.List(ctx, q)
	if err != nil {
		return nil, err
	}
	all := page.Items
	page.Items = nil
	for _, it := range all {
		if visible(it.Name) {
			page.Items = append(page.Items, it)
		}
	}
	f.lists.Add(1)
	f.items.Add(int64(len(page.Items)))
	if after := f.afterList.Load(); after != nil {
		(*after)()
	}
	if f.trip > 0 {
		<-time.After(f.trip)
	}
	return page, nil
}

func (f *fixture) get(ctx context.Context, key string) (*backend.Entry, uint64, error) {
	f.gets.Add(1)
	e, err := f.store.Get(ctx, key, backend.GetOptions{})
	if e != nil || err != nil {
		return e, 0, err
	}
	deleted, err := f.store.Watch(ctx, backend.WatchQuery{Key: key})
	return nil, deleted, err
}

func (f *fixture) put(keys ...string) {
	for _, key := range keys {
		_, err := f.store.Put(f.t.Context(), key, []byte("v"), backend.PutOptions{})
		require.NoError(f.t, err)
	}
}

func (f *fixture) resetCounts() {
	f.polls.Store(0)
	f.lists.Store(0)
	f.items.Store(0)
	f.gets.Store(0)
}

// current lists q without a follower.
func (f *fixture) current(q backend.ListQuery) *Listing {
	l, err := Read(f.t.Context(), f.store.List, q)
	require.NoError(f.t, err)
	return l
}

type answer struct {
	*Listing
	changed bool
	err     error
}

// wait starts n queries that have seen the given listing and expire after five minutes. It returns when they can
// make no more progress.
func (f *fixture) wait(n int, q backend.ListQuery, seen *Listing) chan answer {
	answers := make(chan answer, n)
	for range n {
		go func() {
			waiting, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
			defer cancel()
			var a answer
			a.Listing, a.changed, a.err = f.Wait(f.t.Context(), Query{
				View:    View{Query: q},
				Source:  Source{FeedPrefix: q.Prefix, Visible: visible, List: f.list, Get: f.get, Fits: fits},
				Seen:    func(s State) bool { return s.Hash == seen.State.Hash },
				Expired: waiting.Done(),
			})
			answers <- a
		}()
	}
	synctest.Wait()
	return answers
}

// requireCurrent requires that a reports a change, and has what a listing of q finds now.
func (f *fixture) requireCurrent(q backend.ListQuery, a answer) *Listing {
	f.t.Helper()
	require.NoError(f.t, a.err)
	require.True(f.t, a.changed)
	want := f.current(q)
	require.Equal(f.t, want.State.Hash, a.State.Hash)
	require.True(f.t, sameNames(want.Body.Items, a.Body.Items))
	for i, it := range want.Body.Items {
		require.Equal(f.t, it.Entry, a.Body.Items[i].Entry)
	}
	return a.Listing
}

// The calls to the backend depend on the changes, and not on the number of queries.
func TestCostFollowsTheChanges(t *testing.T) {
	const keys, dirs, queries = 1000, 10, 200
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		for i := range keys {
			f.put(fmt.Sprintf("p/%d/%d", i%dirs, i))
		}
		seen := f.current(q)
		<-f.wait(1, q, seen)
		for _, key := range []string{"p/0/0", "p/0/new", "p/new/k"} {
			f.resetCounts()
			answers := f.wait(queries, q, seen)
			require.Empty(t, answers)
			f.put(key)
			seen = f.requireCurrent(q, <-answers)
			for range queries - 1 {
				require.Same(t, seen.Body, (<-answers).Body)
			}
			require.EqualValues(t, 1, f.lists.Load(), key)
			require.LessOrEqual(t, f.polls.Load(), int64(2), key)
		}

		f.resetCounts()
		answers := f.wait(queries, q, seen)
		for range queries {
			a := <-answers
			require.NoError(t, a.err)
			require.False(t, a.changed)
		}
		require.Zero(t, f.lists.Load(), "waits that expire list keys")
	})
}

func TestOnlyAChangeEndsTheWait(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.put("p/dir/k")
		answers := f.wait(1, q, f.current(q))
		f.resetCounts()
		f.put("other", "p/hidden")
		synctest.Wait()
		require.Zero(t, f.lists.Load())
		f.editFeed(func(res *backend.ChangesResult) error {
			if len(res.Keys) > 0 {
				res.Keys = []string{"p/dir/k", "p/never"} // The feed may report keys that have not changed.
			}
			return nil
		})
		f.put("p/hidden")
		synctest.Wait()
		require.EqualValues(t, 1, f.lists.Load())
		require.Empty(t, answers)

		f.edit.Store(nil)
		require.NoError(t, f.store.Delete(t.Context(), "p/dir/k", backend.DeleteOptions{}))
		a := <-answers
		require.True(t, a.changed)
		require.Empty(t, a.Body.Items)
	})
}

// A follower without queries does not read the feed. It catches up however much it has missed, and lists the
// keys at most once for that.
func TestChangesBetweenQueries(t *testing.T) {
	for name, tc := range map[string]struct{ changes, logSize int }{
		"few": {3, 100}, "several pages": {2*backend.MaxChangedKeys + 1, 1 << 20}, "more than the log holds": {10, 2},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, f *fixture) {
				f.store.SetChangeLogSize(tc.logSize)
				seen := f.current(names)
				<-f.wait(1, names, seen)
				<-time.After(2 * watchLinger)
				f.resetCounts()
				for i := range tc.changes {
					f.put(fmt.Sprint("p/", i))
				}
				require.Zero(t, f.polls.Load())
				seen = f.requireCurrent(names, <-f.wait(1, names, seen))
				answers := f.wait(1, names, seen)
				require.Empty(t, answers)
				require.EqualValues(t, 1, f.lists.Load())
				f.put("p/0")
				f.requireCurrent(names, <-answers)
			})
		})
	}
}

// A client may have listed the keys elsewhere, and seen the end of a session that the feed has not reported.
func TestClientAheadOfTheFeed(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.put("p/a/k", "p/b/k")
		behind := f.wait(1, q, f.current(q))
		f.editFeed(func(res *backend.ChangesResult) error { res.Keys = nil; return nil })
		require.NoError(t, f.store.Delete(t.Context(), "p/a/k", backend.DeleteOptions{}))
		ahead := f.wait(1, q, f.current(q))
		require.Empty(t, ahead)
		f.requireCurrent(q, <-behind)
		require.False(t, (<-ahead).changed)
	})
}

// On a busy prefix, each response takes one listing and no other call, so a client gets it as soon as a poller would.
func TestBusyPrefixTakesOneTripPerResponse(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.trip = 50 * time.Millisecond
		answers := f.wait(1, q, f.current(q))
		<-time.After(time.Second)
		write := func() { f.put("p/k") }
		f.afterList.Store(&write)
		write()
		a := <-answers
		f.resetCounts()
		const responses = 20
		for range responses {
			<-time.After(time.Millisecond) // The client reads the response.
			asked := time.Now()
			a = <-f.wait(1, q, a.Listing)
			require.True(t, a.changed)
			require.Equal(t, f.trip, time.Since(asked))
		}
		require.EqualValues(t, responses, f.lists.Load())
	})
}

// A listing that was under way when a query arrived may lack a write that the query's client has made.
func TestResponseIncludesWritesBeforeTheQuery(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.trip = 50 * time.Millisecond
		seen := f.current(entries)
		early := f.wait(1, entries, seen)
		<-time.After(time.Second)
		f.put("p/a")
		<-time.After(f.trip * 3 / 2)
		f.put("p/b")
		late := f.wait(1, entries, seen)
		require.Len(t, (<-early).Body.Items, 1)
		f.requireCurrent(entries, <-late)
	})
}

// The keys of an ended session disappear together, although the feed reports them one by one.
func TestSessionEndsAtOnce(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		s, err := f.store.CreateSession(t.Context(), backend.SessionOptions{Behavior: backend.BehaviorDelete})
		require.NoError(t, err)
		_, err = f.store.Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbLock, Key: "p/a/k", Session: s.ID}, {Verb: backend.VerbLock, Key: "p/b/k", Session: s.ID}})
		require.NoError(t, err)
		answers := f.wait(1, q, f.current(q))
		f.editFeed(func(res *backend.ChangesResult) error { res.Keys = res.Keys[:min(len(res.Keys), 1)]; return nil })
		require.NoError(t, f.store.DestroySession(t.Context(), s.ID))
		require.Empty(t, f.requireCurrent(q, <-answers).Body.Items)
	})
}

func TestCursorExpiresDuringAListing(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.store.SetChangeLogSize(2)
		seen := f.current(q)
		overflow := sync.OnceFunc(func() { f.put("p/1", "p/2", "p/3", "p/4", "p/5") })
		f.afterList.Store(&overflow)
		seen = f.requireCurrent(q, <-f.wait(1, q, seen))
		answers := f.wait(1, q, seen)
		f.put("p/a/k")
		f.requireCurrent(q, <-answers)
	})
}

// The feed reports a change only once, so the follower must not forget it when the listing fails.
func TestFailedListingIsRepeated(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		answers := f.wait(1, names, f.current(names))
		f.unlistable.Store(true)
		f.put("p/k")
		<-time.After(10 * retryDelay)
		require.Empty(t, answers)
		f.unlistable.Store(false)
		repaired := time.Now()
		f.requireCurrent(names, <-answers)
		require.LessOrEqual(t, time.Since(repaired), retryDelay)
	})
}

// Current shows a folder's end although the feed has not reported it.
func TestCurrentConfirmsTheFolders(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.put("p/a/k", "p/b/k")
		answers := f.wait(1, folders, f.current(folders))
		f.editFeed(func(res *backend.ChangesResult) error { res.Keys = nil; return nil })
		require.NoError(t, f.store.Delete(t.Context(), "p/a/k", backend.DeleteOptions{}))
		l, err := f.Current(t.Context(), View{Query: folders})
		require.NoError(t, err)
		require.Same(t, l.Body, f.requireCurrent(folders, <-answers).Body)
	})
}

func TestFailuresOfTheFeed(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		answers := f.wait(1, names, f.current(names))
		f.editFeed(func(*backend.ChangesResult) error { return backend.ErrNoQuorum })
		f.resetCounts()
		f.put("p/k")
		<-time.After(10 * retryDelay)
		require.Empty(t, answers)
		require.LessOrEqual(t, f.polls.Load(), int64(11))
		f.edit.Store(nil)
		seen := f.requireCurrent(names, <-answers)

		answers = f.wait(1, names, seen)
		f.editFeed(func(*backend.ChangesResult) error { return backend.Errorf(backend.Unsupported, "", "no feed") })
		f.put("p/k")
		require.Equal(t, backend.Unsupported, backend.CodeOf((<-answers).err))
		f.edit.Store(nil)
		f.requireCurrent(names, <-f.wait(1, names, seen))
	})
}

// A follower whose copy does not fit still reports every change.
func TestMemoryLimit(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.maxBytes = 1000
		small := backend.ListQuery{Prefix: "small/"}
		f.put("small/k")
		for i := range 100 {
			f.put(fmt.Sprint("p/", i))
		}
		ofSmall, ofLarge := f.wait(1, small, f.current(small)), f.wait(1, names, f.current(names))
		require.NotZero(t, f.byView[View{Query: small}].charged)
		require.Nil(t, f.byView[View{Query: names}].kept)
		require.LessOrEqual(t, f.bytes, f.maxBytes)
		f.put("small/k", "p/0")
		f.requireCurrent(small, <-ofSmall)
		f.requireCurrent(names, <-ofLarge)

		<-time.After(linger)
		synctest.Wait()
		require.Empty(t, f.byView)
		require.Zero(t, f.bytes)
	})
}

func TestFollowerLimit(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		seen := f.current(names)
		for i := range maxFollowers - 1 {
			f.byView[View{Scope: fmt.Sprint(i)}] = nil
		}
		defer clear(f.byView)
		last := f.wait(1, names, seen)
		require.ErrorContains(t, (<-f.wait(1, entries, seen)).err, "limit of 32768 prefixes")
		require.NoError(t, (<-last).err)
		synctest.Wait()
		require.Len(t, f.byView, maxFollowers-1, "a follower lingers near the limit")
	})
}

func TestCloseEndsQueries(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		answers := f.wait(1, names, f.current(names))
		f.Close()
		require.ErrorIs(t, (<-answers).err, backend.ErrNotReady)
		require.ErrorIs(t, (<-f.wait(1, names, f.current(names))).err, backend.ErrNotReady)
	})
}
