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

	"github.com/stretchr/testify/assert"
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
	// polls counts the calls of the feed, gets the reads of a key, and listed the items of all listings.
	polls, gets, listed atomic.Int64
	// edit, if set, may replace each result of the feed.
	edit atomic.Pointer[func(*backend.ChangesResult) error]
	// afterGet, if set, runs after each read of a key.
	afterGet atomic.Pointer[func()]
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
	if edit := f.edit.Load(); edit != nil && err == nil {
		err = (*edit)(res)
	}
	return res, err
}

func (f *fixture) editFeed(edit func(*backend.ChangesResult) error) { f.edit.Store(&edit) }

func visible(key string) bool { return !strings.HasSuffix(key, "hidden") }

func (f *fixture) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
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
	f.listed.Add(int64(len(page.Items)))
	return page, nil
}

func (f *fixture) get(ctx context.Context, key string) (*backend.Entry, uint64, error) {
	f.gets.Add(1)
	if after := f.afterGet.Load(); after != nil {
		defer (*after)()
	}
	e, err := f.store.Get(ctx, key, backend.GetOptions{})
	return e, 1, err
}

func (f *fixture) put(keys ...string) {
	for _, key := range keys {
		_, err := f.store.Put(f.t.Context(), key, []byte("v"), backend.PutOptions{})
		require.NoError(f.t, err)
	}
}

func (f *fixture) resetCounts() {
	f.polls.Store(0)
	f.gets.Store(0)
	f.listed.Store(0)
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
				Source:  Source{FeedPrefix: q.Prefix, Visible: visible, List: f.list, Get: f.get, Fits: func(*backend.ListResult) bool { return true }},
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
		for _, step := range []struct {
			key    string
			listed map[backend.ListQuery]int
		}{
			{"p/0/0", map[backend.ListQuery]int{}},
			{"p/0/new", map[backend.ListQuery]int{names: keys + 1}},
			{"p/new/k", map[backend.ListQuery]int{names: keys + 2, folders: dirs + 1}},
		} {
			f.resetCounts()
			answers := f.wait(queries, q, seen)
			require.Empty(t, answers)
			f.put(step.key)
			seen = f.requireCurrent(q, <-answers)
			for range queries - 1 {
				require.Same(t, seen.Body, (<-answers).Body)
			}
			require.EqualValues(t, step.listed[q], f.listed.Load(), step.key)
			require.EqualValues(t, 1, f.gets.Load(), step.key)
			require.LessOrEqual(t, f.polls.Load(), int64(5), step.key)
		}

		f.resetCounts()
		answers := f.wait(queries, q, seen)
		for range queries {
			a := <-answers
			require.NoError(t, a.err)
			require.False(t, a.changed)
		}
		require.Zero(t, f.listed.Load()+f.gets.Load(), "waits that expire read keys")
	})
}

func TestOnlyAChangeEndsTheWait(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.put("p/dir/k")
		answers := f.wait(1, q, f.current(q))
		f.resetCounts()
		f.put("other", "p/hidden")
		synctest.Wait()
		require.Zero(t, f.gets.Load())
		f.editFeed(func(res *backend.ChangesResult) error {
			if len(res.Keys) > 0 {
				res.Keys = []string{"p/dir/k", "p/never"} // The feed may report keys that have not changed.
			}
			return nil
		})
		f.put("p/hidden")
		synctest.Wait()
		require.EqualValues(t, 2, f.gets.Load())
		require.Zero(t, f.listed.Load())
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
				synctest.Wait()
				f.resetCounts()
				for i := range tc.changes {
					f.put(fmt.Sprint("p/", i))
				}
				require.Zero(t, f.polls.Load())
				seen = f.requireCurrent(names, <-f.wait(1, names, seen))
				answers := f.wait(1, names, seen)
				require.Empty(t, answers)
				require.EqualValues(t, tc.changes, f.listed.Load())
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

// Entries that were read one by one never show a part of a transaction, however many commit meanwhile.
func TestResponseShowsOneInstant(t *testing.T) {
	for _, commits := range []int64{0, 1, 3, 100} {
		withFixture(t, func(t *testing.T, f *fixture) {
			var n atomic.Int64
			commit := func() {
				if i := n.Add(1); i <= commits+1 {
					value := []byte(fmt.Sprint(i))
					_, err := f.store.Txn(context.Background(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "p/a", Value: value}, {Verb: backend.VerbSet, Key: "p/b", Value: value}})
					assert.NoError(t, err)
				}
			}
			answers := f.wait(1, entries, f.current(entries))
			f.afterGet.Store(&commit)
			commit()
			a := <-answers
			require.Len(t, a.Body.Items, 2)
			require.Equal(t, a.Body.Items[0].Entry.Value, a.Body.Items[1].Entry.Value)
		})
	}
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

func TestLargeChangesAreListed(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		seen := f.current(entries)
		<-f.wait(1, entries, seen)
		synctest.Wait()
		const keys = 20
		for i := range keys {
			_, err := f.store.Put(t.Context(), fmt.Sprint("p/", i), make([]byte, 2*maxRereadBytes/keys), backend.PutOptions{})
			require.NoError(t, err)
		}
		f.requireCurrent(entries, <-f.wait(1, entries, seen))
		require.EqualValues(t, keys, f.listed.Load())
	})
}

func TestCursorExpiresDuringAnUpdate(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.put("p/a/k")
		answers := f.wait(1, q, f.current(q))
		f.store.SetChangeLogSize(2)
		overflow := sync.OnceFunc(func() { f.put("p/1", "p/2", "p/3", "p/4", "p/5") })
		f.afterGet.Store(&overflow)
		f.put("p/a/k")
		f.requireCurrent(q, <-answers)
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
		require.Nil(t, f.byView[View{Query: names}].mirror.keys)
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
