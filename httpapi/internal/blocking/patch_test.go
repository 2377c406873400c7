package blocking

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const largeKeys, largeDirs = minPatched + 100, 10

// withLargeView runs a test with a follower that has listed enough keys to patch them.
func withLargeView(t *testing.T, q backend.ListQuery, test func(t *testing.T, f *fixture, seen *Listing)) {
	withFixture(t, func(t *testing.T, f *fixture) {
		for i := range largeKeys {
			f.put(fmt.Sprintf("p/%d/%d", i%largeDirs, i))
		}
		f.put("p/only/k")
		seen := f.current(q)
		<-f.wait(1, q, seen)
		test(t, f, seen)
	})
}

func (f *fixture) delete(key string) {
	require.NoError(f.t, f.store.Delete(f.t.Context(), key, backend.DeleteOptions{}))
}

func TestLargeFoldedViewCostsOnlyItsChanges(t *testing.T) {
	withLargeView(t, folders, func(t *testing.T, f *fixture, seen *Listing) {
		for _, step := range []struct {
			key     string
			deletes bool
			lists   int64
		}{
			{key: "p/0/0"},
			{key: "p/0/new", lists: 1},
			{key: "p/!first", lists: 1},
			{key: "p/z/last", lists: 1},
			{key: "p/1/1", deletes: true, lists: 1},
			{key: "p/only/k", deletes: true, lists: 1},
		} {
			answers := f.wait(1, folders, seen)
			f.resetCounts()
			if step.deletes {
				f.delete(step.key)
			} else {
				f.put(step.key)
			}
			seen = f.requireCurrent(folders, <-answers)
			require.Equal(t, f.current(folders).State.Newest, seen.State.Newest, step)
			require.EqualValues(t, 1, f.gets.Load(), step)
			require.Equal(t, step.lists, f.lists.Load(), step)
			require.Equal(t, step.lists*int64(len(seen.Body.Items)), f.items.Load(), step)
		}
	})
}

func TestLargeViewIsNotListedForAFewChanges(t *testing.T) {
	for _, q := range []backend.ListQuery{names, entries} {
		withLargeView(t, q, func(t *testing.T, f *fixture, seen *Listing) {
			f.resetCounts()
			for _, change := range []func(){
				func() { f.put("p/0/0") },
				func() { f.put("p/new") },
				func() { f.delete("p/new") },
				func() { f.delete("p/0/0"); f.put("p/0/0") },
			} {
				change()
				seen = f.requireCurrent(q, <-f.wait(1, q, seen))
			}
			require.Zero(t, f.lists.Load())
			require.EqualValues(t, 4, f.gets.Load())
		})
	}
}

// A response never shows half of a transaction that commits between the call of the feed and the reads.
func TestPatchedValuesShowOneInstant(t *testing.T) {
	withLargeView(t, entries, func(t *testing.T, f *fixture, seen *Listing) {
		var once sync.Once
		f.editFeed(func(res *backend.ChangesResult) (err error) {
			if len(res.Keys) > 0 {
				once.Do(func() {
					err = backend.Update(t.Context(), f.store, map[string][]byte{"p/0/0": {1}, "p/1/1": {1}})
				})
			}
			return err
		})
		f.resetCounts()
		f.put("p/0/0")
		f.requireCurrent(entries, <-f.wait(1, entries, seen))
		require.Zero(t, f.lists.Load())
	})
}

// Several members can report the same change.
func TestRepeatedReportsDoNotVoidAPatch(t *testing.T) {
	withLargeView(t, entries, func(t *testing.T, f *fixture, seen *Listing) {
		f.put("p/0/0")
		f.delete("p/1/1")
		var reports atomic.Int64
		f.editFeed(func(res *backend.ChangesResult) error {
			if reports.Add(1) <= 2*maxPasses {
				res.Keys = []string{"p/0/0", "p/1/1"}
			}
			return nil
		})
		f.resetCounts()
		f.requireCurrent(entries, <-f.wait(1, entries, seen))
		require.Zero(t, f.lists.Load())
	})
}

func TestLargeValuesAreListedInsteadOfRead(t *testing.T) {
	withLargeView(t, entries, func(t *testing.T, f *fixture, seen *Listing) {
		f.resetCounts()
		for _, key := range []string{"p/a", "p/b"} {
			_, err := f.store.Put(t.Context(), key, make([]byte, maxRereadBytes/2), backend.PutOptions{})
			require.NoError(t, err)
		}
		f.requireCurrent(entries, <-f.wait(1, entries, seen))
		require.EqualValues(t, 1, f.lists.Load())
	})
}

// Where a listing takes no more round trips than a pass, a prefix that keeps changing is answered as fast as a poll.
func TestBusyDistantViewIsListedWithoutPatches(t *testing.T) {
	forEachView(t, func(t *testing.T, f *fixture, q backend.ListQuery) {
		f.trip = 50 * time.Millisecond
		for i := range largeKeys {
			f.put(fmt.Sprint("p/", i))
		}
		ctx, stop := context.WithCancel(t.Context())
		var writing sync.WaitGroup
		defer writing.Wait()
		defer stop()
		writing.Go(func() {
			for i := 0; sleep.For(ctx, 7*time.Millisecond) == nil; i++ {
				_, _ = f.store.Put(ctx, fmt.Sprint("p/new", i), nil, backend.PutOptions{})
			}
		})
		seen := f.current(q)
		for range 3 {
			seen = (<-f.wait(1, q, seen)).Listing
		}

		const responses = 10
		f.resetCounts()
		began := time.Now()
		for range responses {
			seen = (<-f.wait(1, q, seen)).Listing
		}
		require.Zero(t, f.gets.Load())
		require.LessOrEqual(t, time.Since(began), 2*f.trip*responses)
	})
}

// The follower lists the keys if the feed reports too many of them, or has lost some.
func TestLargeViewIsListedAfterManyChanges(t *testing.T) {
	for _, logSize := range []int{1000, 2} {
		withLargeView(t, folders, func(t *testing.T, f *fixture, seen *Listing) {
			f.store.SetChangeLogSize(logSize)
			f.resetCounts()
			for i := range 2 * largeKeys / rereadRatio {
				f.put(fmt.Sprint("p/0/new", i))
			}
			f.requireCurrent(folders, <-f.wait(1, folders, seen))
			require.Zero(t, f.gets.Load())
			require.EqualValues(t, 1, f.lists.Load())
		})
	}
}

// A response never has one of two folders that appeared together.
func TestPatchedNamesShowOneInstant(t *testing.T) {
	for name, reportsLater := range map[string]bool{"reported later": true, "not reported": false} {
		t.Run(name, func(t *testing.T) {
			withLargeView(t, folders, func(t *testing.T, f *fixture, seen *Listing) {
				var once sync.Once
				f.editFeed(func(res *backend.ChangesResult) error {
					if len(res.Keys) > 0 {
						once.Do(func() {
							f.put("p/b/k")
							if !reportsLater {
								f.editFeed(func(res *backend.ChangesResult) error { res.Keys = nil; return nil })
							}
						})
					}
					return nil
				})
				f.resetCounts()
				f.put("p/a/k")
				f.requireCurrent(folders, <-f.wait(1, folders, seen))
				require.Equal(t, reportsLater, f.items.Load() < largeKeys)
			})
		})
	}
}

// The feed reports a change only once, so the follower must not forget it when the patch fails.
func TestFailedPatchLosesNoChange(t *testing.T) {
	withLargeView(t, folders, func(t *testing.T, f *fixture, seen *Listing) {
		answers := f.wait(1, folders, seen)
		f.unlistable.Store(true)
		f.put("p/0/new")
		synctest.Wait()
		require.Empty(t, answers)
		f.unlistable.Store(false)
		f.requireCurrent(folders, <-answers)
	})
}
