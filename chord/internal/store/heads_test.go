package store

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func awaitHeads(t *testing.T, s *Store) {
	t.Helper()
	require.Eventually(t, func() bool {
		notify(s.heads.wake) // skips the pauses
		return s.heads.complete.Load()
	}, time.Minute, time.Millisecond)
}

// skimHeads returns the encoded head of each row.
func skimHeads(t *testing.T, s *Store, opts SkimOptions) map[string]string {
	t.Helper()
	heads := map[string]string{}
	_, err := s.Skim(t.Context(), opts, func(row *Row) error {
		c, err := row.Cell()
		c = headOf(c)
		heads[string(row.Key)] = string(register.AppendCell(nil, &c))
		return err
	})
	require.NoError(t, err)
	return heads
}

func requireExactHeads(t *testing.T, s *Store) {
	t.Helper()
	awaitHeads(t, s)
	require.Equal(t, skimHeads(t, s, SkimOptions{Internal: true}), skimHeads(t, s, SkimOptions{Internal: true, Heads: true}))
}

func TestHeadKeepsAllButDataAndHistory(t *testing.T) {
	build := func(data []byte, history ...register.Past) register.Cell {
		undo := register.Cell{Accepted: register.Ballot{Time: 2}, Value: register.Value{Live: true, Data: data}}
		undo.Value.Lineage = append([]register.Past{{Write: undo.Accepted}}, history...)
		c := undo
		c.Value.Tags, c.Value.Undo, c.Value.Intent = []register.Tag{{}}, &undo, &register.Intent{Stamp: 3}
		c.Value.Intent.New.Data = data
		return c
	}
	whole := build([]byte("secret"), register.Past{})
	require.Equal(t, build(nil), headOf(whole))
	require.Equal(t, build([]byte("secret"), register.Past{}), whole)
}

func TestReadersOfHeadsLoadNoValues(t *testing.T) {
	var reads atomic.Int64
	f := &fault{hit: func(op errorfs.Op) bool {
		if op.Kind == errorfs.OpFileReadAt {
			reads.Add(1)
		}
		return false
	}}
	s := openUncompacted(t, f.wrap(vfs.NewMem()))
	var keys []string
	var writes []register.Write
	for i := range 200 {
		keys = append(keys, bulkKey(i))
		writes = append(writes, register.Write{Key: keys[i], Cell: cellOf(1, 10<<10)}) // a block each
	}
	require.NoError(t, commit(t, s, 0, writes...))
	require.NoError(t, s.db.Flush())
	f.on.Store(true)

	require.Len(t, skimHeads(t, s, SkimOptions{Heads: true}), len(keys))
	require.Len(t, skimHeads(t, s, SkimOptions{Heads: true, Prefix: "bulk/", After: keys[9], UpTo: keys[19]}), 10)
	var picked []string
	require.NoError(t, s.PickHeads(t.Context(), keys, func(_ int, row *Row) error {
		picked = append(picked, string(row.Key))
		return nil
	}))
	require.Equal(t, keys, picked)
	count, _ := s.CountKeys(t.Context())
	require.EqualValues(t, len(keys), count)
	require.Less(t, int(reads.Load()), len(keys)/2)

	skimHeads(t, s, SkimOptions{})
	require.Greater(t, int(reads.Load()), len(keys))
}

// Between the steps of a build, cells change on both sides of its position, and the member crashes.
func TestHeadsAreBuiltOnline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, size = 48, headStepBytes / 8
		mem, rng := vfs.NewCrashableMem(), rand.New(rand.NewPCG(1, 1))
		s := mustOpen(t, small(mem))
		for i := range keys {
			put(t, s, bulkKey(i), cellOf(1, size))
		}
		downgrade(t, s, 3)
		s = reopen(t, s, small(mem))
		steps := uint64(1)
		for synctest.Wait(); !s.heads.complete.Load(); synctest.Wait() {
			steps++
			require.Less(t, steps, uint64(keys), "the build does not resume")
			for range 3 {
				put(t, s, bulkKey(rng.IntN(keys)), cellOf(steps, size))
				require.NoError(t, commit(t, s, 0, register.Write{Key: bulkKey(rng.IntN(keys)), Drop: true}))
			}
			require.Equal(t, skimHeads(t, s, SkimOptions{}), skimHeads(t, s, SkimOptions{Heads: true}))
			mem = mem.CrashClone(vfs.CrashCloneCfg{})
			s = reopen(t, s, small(mem))
		}
		require.Greater(t, steps, uint64(2))
		s = reopen(t, s, small(mem))
		require.True(t, s.heads.complete.Load())
		requireExactHeads(t, s)
	})
}
