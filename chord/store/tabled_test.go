package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// TestTablesAloneAreEnough: a Load that leaves out the memtables finds what was written last, whenever
// Pebble flushes. Some batches are too large for a memtable, others have no cell, and the store crashes.
func TestTablesAloneAreEnough(t *testing.T) {
	const keys = 40
	fs, r := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	s := mustOpen(t, small(fs))
	want, without := map[string]uint64{}, 0
	for n := uint64(1); n <= 600; n++ {
		switch key, step := fmt.Sprint("k", r.IntN(keys)), r.IntN(100); {
		case step < 2:
			crashed := s
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			s = mustOpen(t, small(fs))
			require.NoError(t, crashed.Close())
		case step < 8:
			require.NoError(t, s.db.Flush())
		case step < 15:
			require.NoError(t, s.KeepCopied(Copied{Epoch: n}))
		case step < 25:
			require.NoError(t, commit(t, s, s.Shard(key), register.Write{Seq: 1, Key: key, Drop: true}))
			delete(want, key)
		case step < 30:
			put(t, s, key, cellOf(n, int(s.opts.memTable)*3/4))
			want[key] = n
		default:
			put(t, s, key, cellOf(n, r.IntN(20<<10)))
			want[key] = n
		}
		s.recent.forget()
		for i := range keys {
			key, got := fmt.Sprint("k", i), uint64(0)
			if s.tabled.has(key) {
				without++
			}
			c, there, err := s.Load(key)
			require.NoError(t, err)
			if there {
				got = numberOf(c)
			}
			require.Equal(t, want[key], got, "%s after step %d", key, n)
		}
	}
	require.Greater(t, without, 600*keys/2, "most were read from the tables alone")
}

// TestNewKeysAreNotSoughtInMemtables: only what was written since the last flush is, and all until
// the first one of a directory that was there before.
func TestNewKeysAreNotSoughtInMemtables(t *testing.T) {
	opts := small(vfs.NewMem())
	s := mustOpen(t, opts)
	put(t, s, "a", cellOf(1, 0))
	require.True(t, s.tabled.has("new") || s.tabled.has("other"), "one of them may share its slot")
	require.False(t, s.tabled.has("a"))
	require.NoError(t, s.Close())

	s = mustOpen(t, opts)
	require.False(t, s.tabled.has("new"), "the log may have brought it")
	require.NoError(t, s.db.Flush())
	require.True(t, s.tabled.has("new"))
	require.True(t, s.tabled.has("a"))
}
