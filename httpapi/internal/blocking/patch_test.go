package blocking

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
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

func TestLargeViewOfNamesIsListedOnlyForNewNames(t *testing.T) {
	withLargeView(t, names, func(t *testing.T, f *fixture, seen *Listing) {
		for _, step := range []struct {
			change func()
			lists  int64
		}{
			{func() { f.put("p/0/0") }, 0},
			{func() { f.put("p/new") }, 1},
			{func() { f.delete("p/new") }, 1},
			{func() { f.delete("p/0/0"); f.put("p/0/0") }, 1},
		} {
			f.resetCounts()
			step.change()
			seen = f.requireCurrent(names, <-f.wait(1, names, seen))
			require.Equal(t, step.lists, f.lists.Load())
		}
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
