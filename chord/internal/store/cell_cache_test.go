package store

import (
	"fmt"
	"testing"

	"github.com/VictoriaMetrics/fastcache"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestCellCacheMatchesLastWrite checks that the cache always holds the last write, including deletions and
// missing keys.
func TestCellCacheMatchesLastWrite(t *testing.T) {
	s := mustOpen(t, Options{Memory: true})
	cached := func(key string) bool {
		_, _, known, err := s.cachedCell(key)
		require.NoError(t, err)
		return known
	}
	load := func(key string) (n uint64, ok bool) {
		c, ok, err := s.Load(key)
		require.NoError(t, err)
		if ok {
			n = numberOf(c)
		}
		return n, ok
	}
	require.False(t, cached("a"))
	_, ok := load("a")
	require.False(t, ok)
	require.True(t, cached("a"), "absence is cached")
	data := cellOf(1, 10)
	put(t, s, "a", data)
	data.Value.Data[7] = 9 // the writer may reuse its buffer
	n, ok := load("a")
	require.True(t, ok)
	require.EqualValues(t, 1, n)
	put(t, s, "a", cellOf(2, maxCachedCell))
	require.False(t, cached("a"), "too large")
	n, _ = load("a")
	require.EqualValues(t, 2, n)
	require.False(t, cached("a"))
	put(t, s, "a", cellOf(3, 0))
	require.NoError(t, commit(t, s, s.Shard("a"), register.Write{Seq: 1, Key: "a", Cell: cellOf(4, 0)}, register.Write{Seq: 2, Key: "a", Drop: true}))
	require.True(t, cached("a"))
	_, ok = load("a")
	require.False(t, ok)

	const keys, size = 2 * cellCacheBytes / maxCachedCell, maxCachedCell * 3 / 4 // more than fits into the cache
	for i := range keys * 3 / 2 {
		put(t, s, fmt.Sprint("k", i%keys), cellOf(uint64(i), size))
		if i%3 == 0 {
			n, _ = load(fmt.Sprint("k", i%keys))
			require.EqualValues(t, i, n)
		}
	}
	require.False(t, cached("a"))
	for i := range keys {
		want := i
		if i < keys/2 {
			want += keys
		}
		n, _ = load(fmt.Sprint("k", i))
		require.EqualValues(t, want, n)
	}
	var stats fastcache.Stats
	s.cache.cells.UpdateStats(&stats)
	require.LessOrEqual(t, stats.BytesSize, uint64(cellCacheBytes))
}

// TestReadsDoNotHideWrites checks that a cell read before a write is not cached after it.
func TestReadsDoNotHideWrites(t *testing.T) {
	var r cellCache
	r.init()
	defer r.release()
	old, newer := cellOf(1, 0), cellOf(2, 0)
	read, writes := register.AppendCell(nil, &old), r.version("a")
	r.update([]request{{writes: []register.Write{{Seq: 1, Key: "a", Cell: newer}, {Seq: 2, Mark: &register.Mark{}}}}}, nil)
	r.fill("a", read, writes)
	got, _ := r.cells.HasGet(nil, []byte("a"))
	require.Equal(t, register.AppendCell(nil, &newer), got)
	r.fill("a", read, r.version("a"))
	got, _ = r.cells.HasGet(nil, []byte("a"))
	require.Equal(t, read, got)
}

// TestPickCachesAbsenceUntilAWrite checks that the cached absence of a picked key never hides a later cell.
func TestPickCachesAbsenceUntilAWrite(t *testing.T) {
	s := mustOpen(t, Options{Memory: true})
	for key, size := range map[string]int{"small": 0, "large": maxCachedCell} {
		require.NoError(t, s.Pick(t.Context(), []string{key}, func(int, *Row) error { return nil }))
		_, exists, known, _ := s.cachedCell(key)
		require.True(t, known && !exists, key)
		put(t, s, key, cellOf(1, size))
		c, exists, err := s.Load(key)
		require.NoError(t, err)
		require.True(t, exists, key)
		require.EqualValues(t, 1, numberOf(c))
	}
}

// A write replaces the cached cell at every size, also if its data fits into the cache and its encoding does not.
func TestLoadReturnsLastWriteAroundCacheLimit(t *testing.T) {
	s := mustOpen(t, Options{Memory: true})
	for size := maxCachedCell - 128; size <= maxCachedCell; size++ {
		key := fmt.Sprint("k", size)
		put(t, s, key, cellOf(1, 0))
		put(t, s, key, cellOf(2, size))
		c, exists, err := s.Load(key)
		require.NoError(t, err)
		require.True(t, exists)
		require.EqualValues(t, 2, numberOf(c), "%d bytes", size)
	}
}
