package store

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

const (
	quota     = 96 << 20
	bulkBytes = 100_000
	bulkKeys  = 300
)

func bulkKey(i int) string { return fmt.Sprintf("bulk/%04d", i) }

// bulkCell returns an incompressible cell that encodes n.
func bulkCell(n int) register.Cell {
	c := cellOf(uint64(n), bulkBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(n), byte(n >> 8)}).Read(c.Value.Data[8:])
	return c
}

// openWithBulk returns a store that holds 30 MB, written in random order, on a small disk.
func openWithBulk(t *testing.T) (*Store, *quotafs.FS) {
	disk := quotafs.New(quota)
	s := mustOpen(t, Options{Dir: "data", FS: disk, CacheBytes: 1 << 20})
	for _, i := range rand.New(rand.NewPCG(1, 2)).Perm(bulkKeys) {
		put(t, s, bulkKey(i), bulkCell(i))
	}
	return s, disk
}

func writeTombstones(t *testing.T, s *Store, from, to int) {
	for i := from; i < to; i++ {
		put(t, s, bulkKey(i), register.Cell{Accepted: register.Ballot{Time: 1 << 20, Node: 7}})
	}
}

func requireBulk(t *testing.T, s *Store, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		c, _, err := s.Load(bulkKey(i))
		require.NoError(t, err)
		require.Equal(t, bulkCell(i).Value.Data, c.Value.Data, bulkKey(i))
	}
}

func tableSpace(s *Store) int64 { return s.db.Metrics().Total().TablesSize }

// reservingFS is a file system that keeps half of its blocks for root.
type reservingFS struct{ *quotafs.FS }

func (r reservingFS) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	u, err := r.FS.GetDiskUsage(dir)
	u.TotalBytes *= 2
	return u, err
}

func TestReservedBlocksDoNotCountAsUsed(t *testing.T) {
	s := mustOpen(t, Options{Dir: "data", FS: reservingFS{quotafs.New(quota)}})
	require.EqualValues(t, quota, s.MeasureSpace().Total)
}

// TestStartsOnADiskWithoutAFreeByte crashes a store with writes in its log, fills the disk and
// then starts, deletes and compacts.
func TestStartsOnADiskWithoutAFreeByte(t *testing.T) {
	s, disk := openWithBulk(t)
	s.disk.fail(errors.New("crash"))
	require.ErrorIs(t, s.Close(), ErrFailed)
	disk.SetFree(0)

	s = mustOpen(t, Options{Dir: "data", FS: disk, CacheBytes: 1 << 20})
	requireBulk(t, s, 0, bulkKeys)
	writeTombstones(t, s, 10, bulkKeys)
	require.NoError(t, s.Reclaim(t.Context()))
	require.Less(t, tableSpace(s), int64(20*bulkBytes))
	requireBulk(t, s, 0, 10)
	require.EqualValues(t, quota/8, s.volume.reserve.bytes(), "the reserve is restored")
}

// TestConcurrentResizesKeepTheReserveAtItsTarget covers the compactor and Reclaim, which both resize it.
func TestConcurrentResizesKeepTheReserveAtItsTarget(t *testing.T) {
	s := mustOpen(t, Options{Dir: "data", FS: quotafs.New(quota)})
	require.True(t, s.volume.reserve.shrink())
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(s.compactor.resizeReserve)
	}
	wg.Wait()
	require.EqualValues(t, quota/8, s.volume.reserve.bytes())
}

// TestRewritesNeedBoundedSpace writes every value again, as intents do, after another program
// has filled the disk. The values take more than twice the reserve.
func TestRewritesNeedBoundedSpace(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	disk.SetFree(0)
	for i := range bulkKeys {
		put(t, s, bulkKey(i), bulkCell(i))
	}
	require.False(t, s.Exhausted())
	requireBulk(t, s, 0, bulkKeys)
}

// TestCompactionThatDoesNotFitIsAbandoned checks that the store survives it and loses nothing.
func TestCompactionThatDoesNotFitIsAbandoned(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	for s.volume.reserve.shrink() {
	}
	writeTombstones(t, s, 0, 1)
	disk.SetFree(100 << 10)
	require.ErrorIs(t, s.Reclaim(t.Context()), ErrNoSpace)
	require.NoError(t, s.Failed())
	require.True(t, s.Exhausted())
	requireBulk(t, s, 1, bulkKeys)

	disk.SetFree(40 << 20)
	require.NoError(t, s.Reclaim(t.Context()))
	require.False(t, s.Exhausted())
}

// TestStepsWaitForScans compacts a full disk while an iterator keeps the replaced tables from being
// removed. Without a limit, the new tables would use up the reserve.
func TestStepsWaitForScans(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	it, err := s.db.NewIter(nil)
	require.NoError(t, err)
	for i := 0; i < bulkKeys; i += 4 {
		writeTombstones(t, s, i, i+1)
	}
	disk.SetFree(4 << 20)
	err = s.Reclaim(t.Context())
	exhausted := s.Exhausted()
	require.NoError(t, it.Close())
	require.False(t, exhausted)
	require.ErrorIs(t, err, errTablesInUse)

	require.NoError(t, s.Reclaim(t.Context()))
	require.InDelta(t, bulkKeys*3/4*bulkBytes, tableSpace(s), 10*bulkBytes)
}

// TestFewLargeDeletesAreCollected checks that compaction is triggered by freed bytes rather than by the
// number of deletes, and that nothing is compacted while a cut still reads the values.
func TestFewLargeDeletesAreCollected(t *testing.T) {
	s, _ := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	cut, err := s.Cut()
	require.NoError(t, err)
	writeTombstones(t, s, 100, 200)
	require.NoError(t, s.compactor.collect(t.Context(), lazyRatio, nil))
	require.NotEmpty(t, s.compactor.garbage.list())
	cut.Close()
	require.NoError(t, s.compactor.collect(t.Context(), lazyRatio, nil))
	require.InDelta(t, 200*bulkBytes, tableSpace(s), 10*bulkBytes)
	requireBulk(t, s, 0, 100)
	requireBulk(t, s, 200, bulkKeys)
}

// TestFullDiskIsCompactedAfterARestart checks that garbage from before the start is found.
func TestFullDiskIsCompactedAfterARestart(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	writeTombstones(t, s, 0, bulkKeys)
	require.NoError(t, s.Close())
	disk.SetFree(1 << 20)
	s = mustOpen(t, Options{Dir: "data", FS: disk})
	s.compactor.wake <- struct{}{}
	require.Eventually(t, func() bool { return tableSpace(s) < bulkBytes }, deadline, 10*time.Millisecond)
}

// TestGarbageSamplesAreBounded also checks that merging them loses no bytes.
func TestGarbageSamplesAreBounded(t *testing.T) {
	var g garbage
	const keys = 5 * maxGarbageSamples
	for i := range keys {
		g.add([]byte(bulkKey(i)), garbageQuantum)
		g.publish()
	}
	require.LessOrEqual(t, len(g.samples), maxGarbageSamples)
	var total uint64
	for _, s := range g.samples {
		total += s.bytes
	}
	require.EqualValues(t, keys*garbageQuantum, total)
}

// TestDeletesContinueWhileNoCompactionFits makes Pebble retry one of its own compactions, which it prefers
// to the store's steps. The steps must give up, and their flushes must not pile up until Pebble stops all
// writes.
func TestDeletesContinueWhileNoCompactionFits(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	for s.volume.reserve.shrink() {
	}
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	for range stopWritesL0 + 2 {
		disk.SetFree(100 << 10)
		writeTombstones(t, s, 0, 1)
		all := keyRange{start: "\x00", end: "\xff"}
		require.ErrorIs(t, s.compactor.runExclusive(ctx, func() error { return s.compactor.compactRange(ctx, all) }), ErrNoSpace)
	}
	require.Less(t, int(s.db.Metrics().Levels[0].Sublevels), stopWritesL0)

	disk.SetFree(40 << 20)
	require.NoError(t, s.Reclaim(ctx))
	requireBulk(t, s, 1, bulkKeys)
}

// TestValuesKeptForACutAreFreed lets a compaction move deleted values into the last level while a
// cut reads them. Pebble never compacts that level by itself.
func TestValuesKeptForACutAreFreed(t *testing.T) {
	s, _ := openWithBulk(t)
	cut, err := s.Cut()
	require.NoError(t, err)
	writeTombstones(t, s, 10, bulkKeys)
	require.NoError(t, s.Reclaim(t.Context()))
	require.Greater(t, tableSpace(s), int64(bulkKeys*bulkBytes))
	cut.Close()

	require.NoError(t, s.compactor.collect(t.Context(), lazyRatio, nil))
	require.Less(t, tableSpace(s), int64(bulkKeys*bulkBytes/4), "freed without Reclaim")
	require.NoError(t, s.Reclaim(t.Context()))
	require.Less(t, tableSpace(s), int64(11*bulkBytes))
	requireBulk(t, s, 0, 10)
	_, found, err := s.Load(bulkKey(10))
	require.NoError(t, err)
	require.True(t, found, "the tombstone stays")
}

// TestCommitterDoesNotWaitForAllGarbage has garbage in every range of a disk that stays full.
func TestCommitterDoesNotWaitForAllGarbage(t *testing.T) {
	s, disk := openWithBulk(t)
	require.NoError(t, s.Reclaim(t.Context()))
	for i := 0; i < bulkKeys; i += 10 {
		writeTombstones(t, s, i, i+1)
	}
	disk.SetFree(2 << 20)
	require.False(t, s.compactor.freeSpace(0), "it returns after one step")
	require.True(t, s.compactor.freeSpace(deadline))
	require.Empty(t, s.compactor.garbage.list())
}

// TestFlushTakesTheSpaceOfACompaction simulates Pebble: a flush finds the disk full of a compaction's
// output, which is removed only after the compaction has been abandoned.
func TestFlushTakesTheSpaceOfACompaction(t *testing.T) {
	quotaFS := quotafs.New(quota)
	d := newDisk(newVolume(newDirectory(quotaFS, "")))
	output, err := d.Create("output", compactionCategory)
	require.NoError(t, err)
	_, err = output.Write(make([]byte, 1<<20))
	require.NoError(t, err)
	quotaFS.SetFree(0)

	flushed := make(chan error, 1)
	go func() {
		table, _ := d.Create("table", "flush")
		_, _ = table.Write(make([]byte, 1<<19))
		flushed <- errors.Join(table.Close(), d.err())
	}()
	require.Eventually(t, func() bool { return d.starved.Load() > 0 || d.frozen() }, deadline, time.Millisecond)
	_, err = output.Write([]byte("more"))
	require.ErrorIs(t, err, ErrNoSpace)
	require.NoError(t, errors.Join(output.Close(), d.Remove("output")))
	require.NoError(t, wait(t, flushed))
}
