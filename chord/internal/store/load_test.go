package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestLoadFindsTheLastWrite checks that an uncached Load finds what was written last, whenever
// Pebble flushes. Some batches are too large for a memtable, others have no cell, and the store crashes.
func TestLoadFindsTheLastWrite(t *testing.T) {
	const keys = 40
	fs, r := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 2))
	s := mustOpen(t, small(fs))
	want := map[string]uint64{}
	steps := uint64(600)
	if testing.Short() {
		steps = 150
	}
	for n := uint64(1); n <= steps; n++ {
		switch key, step := fmt.Sprint("k", r.IntN(keys)), r.IntN(100); {
		case step < 2:
			crashed := s
			fs = fs.CrashClone(vfs.CrashCloneCfg{})
			s = mustOpen(t, small(fs))
			require.NoError(t, crashed.Close())
		case step < 8:
			require.NoError(t, s.db.Flush())
		case step < 15:
			require.NoError(t, s.SaveCopyProgress(CopyProgress{Epoch: n}))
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
		s.cache.release()
		for i := range keys {
			key, got := fmt.Sprint("k", i), uint64(0)
			ballot, err := s.LoadBallot(key)
			require.NoError(t, err)
			c, exists, err := s.Load(key)
			require.NoError(t, err)
			require.Equal(t, c.Accepted, ballot)
			if exists {
				got = numberOf(c)
			}
			require.Equal(t, want[key], got, "%s after step %d", key, n)
		}
	}
}
