package gc

import (
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// passAndList runs a pass, and returns the candidates of the next one.
func passAndList(t *testing.T, f *tombstoneGC) ([]string, bool) {
	t.Helper()
	_, err := f.pass(t.Context())
	require.NoError(t, err)
	return peekCandidates(t, f)
}

func peekCandidates(t *testing.T, f *tombstoneGC) ([]string, bool) {
	clone := *f
	clone.sightings = maps.Clone(f.sightings)
	return clone.candidates(t.Context(), f.collector.core.State())
}

func TestPassesFollowTheChanges(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	n.gc.opts.TombstoneAge = time.Hour
	n.Fill(t, []string{"early", "kept", "late", "revived"})
	n.Delete(t, "early")
	n.Delete(t, "revived")
	f := newTombstoneGC(n.gc, core.NewLimiter(1<<30))
	expect := func(want ...string) func([]string, bool) {
		return func(keys []string, known bool) {
			t.Helper()
			require.True(t, known)
			require.ElementsMatch(t, want, keys)
		}
	}
	expect()(passAndList(t, f))
	n.Delete(t, "late")
	n.Put(t, "revived", "v")
	expect("late", "revived")(peekCandidates(t, f))
	expect()(passAndList(t, f))
	require.Len(t, f.sightings, 2)

	n.gc.opts.TombstoneAge = 0
	ringtest.DropCells(t, n.Core, []string{"early"}) // as if another owner had collected it
	expect("early", "late")(peekCandidates(t, f))
	ringtest.Eventually(t, func() bool { keys, _ := passAndList(t, f); return len(keys) == 0 }, "candidates remain")
	require.Empty(t, f.sightings)
	require.Equal(t, 2, ringtest.CountCells(t, n.Core, ""))
}

func TestTombstonesAreNotExaminedWhileAnOwnerIsDown(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	n.gc.opts.TombstoneAge = 0
	n.Put(t, "k", "v")
	n.Delete(t, "k")
	conf := n.Core.State().Placement.Configuration()
	down := ring.Member{ID: ring.NodeID([]byte("down")), Name: "down", Addr: "127.0.0.1:1", Tokens: 8}
	joint, err := conf.Begin(ring.Plan{Join: []ring.Member{down}})
	require.NoError(t, err)
	st := n.Core.NewState(joint.Finish(false))
	st.MarkPurged()
	n.Core.SetState(st)
	f := newTombstoneGC(n.gc, core.NewLimiter(1<<30))
	keys, known := passAndList(t, f)
	require.True(t, known)
	require.Empty(t, keys)
	require.Equal(t, map[ring.Node]bool{down.ID.Node(): true}, f.awaited)

	f.capacity = 2
	passAndList(t, f)
	require.Len(t, f.sightings, 1, "a tombstone goes on aging in the last of its slots")

	f.awaited[n.Core.ID.Node()] = true
	_, known = peekCandidates(t, f)
	require.False(t, known, "an awaited owner is up")
	_, known = passAndList(t, f)
	require.True(t, known)
}

// The age of a tombstone depends on neither the deleter's nor the collector's wall clock.
func TestAgeOfTombstones(t *testing.T) {
	var ahead atomic.Int64
	wall := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	n := ringtest.Open(t, ringtest.Options{Members: 1, Wall: wall}, attach)[0]
	n.Put(t, "gone", "v")
	n.Delete(t, "gone")
	ahead.Store(int64(9 * time.Minute))
	page, err := n.Core.Store.Scan(t.Context(), store.ScanOptions{Prefix: "gone"})
	require.NoError(t, err)
	require.Len(t, page.Cells, 1)
	cell, st := tombstone.Deletion{Key: "gone", Accepted: page.Cells[0].Cell.Accepted}, n.Core.State()
	f := newTombstoneGC(n.gc, nil)
	require.False(t, f.due(st, cell, time.Millisecond), "first sighting")
	require.False(t, f.due(st, cell, DefaultTombstoneAge))
	ringtest.Eventually(t, func() bool { return f.due(st, cell, time.Millisecond) }, "the tombstone did not age")
	f.endPass()
	require.True(t, f.due(st, cell, time.Millisecond), "a pass that saw the tombstone must keep its age")
	f.endPass()
	f.endPass()
	require.Empty(t, f.sightings, "a pass must drop the sightings that it did not renew")
	require.False(t, f.due(st, cell, time.Millisecond))
}
