package store

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

// This file lists the internals of Pebble on which the store relies, each with a test. Pebble's API promises none of
// them. These are tested with the code that needs them:
//
//   - Opening a database reads exactly the logs that it needs (leftovers.go): TestStartsInTheSpaceOfLeftovers.
//   - A compaction whose write fails keeps its input (disk_compaction.go): TestCompactionThatDoesNotFitIsAbandoned.
//   - A table's index bounds the rows of each block (table.go): TestDamageAnywhereInATableIsRepaired.
//   - A lock that this process holds is refused with a certain text (directory.go): TestInUse.

// Each ReadAt of a table covers its footer, or one block that ends in its checksum. tableFile would take any other
// read for damage. Copy compactions read several blocks at once, but the store has no remote tables to copy.
func TestPebbleReadsOneBlockAtATime(t *testing.T) {
	const keys = 200
	mem := vfs.NewMem()
	s := openUncompacted(t, mem)
	writeTwoLayers(t, s, keys)
	require.NoError(t, s.Close())

	s = openUncompacted(t, mem)
	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: []byte(cellRows.start), UpperBound: []byte(cellRows.end)})
	require.NoError(t, err)
	rows := 0
	for it.First(); it.Valid(); it.Next() {
		rows++
	}
	require.NoError(t, it.Close())
	require.Equal(t, keys, rows)
}

// The WAL has the blocks, chunk headers and chunk types of wal_check.go, which would otherwise find no damage.
func TestPebbleWritesTheKnownLogChunks(t *testing.T) {
	mem := vfs.NewMem()
	fs := &creations{FS: mem}
	s := openUncompacted(t, fs)
	require.NoError(t, s.db.Flush()) // begins a new log
	require.NoError(t, s.db.LogData([]byte("small"), pebble.Sync))
	require.NoError(t, s.db.LogData(make([]byte, 2*logBlock), pebble.Sync))

	path, _ := fs.last(logSuffix)
	number, _ := fileNumber(mem.PathBase(path), logSuffix)
	f, err := mem.Open(path)
	require.NoError(t, err)
	log, err := io.ReadAll(f)
	require.NoError(t, err)
	require.NoError(t, f.Close())

	var kinds []byte
	var starts, syncedOffsets []int
	for at := 0; at < len(log); {
		length, synced, ok := parseChunk(log[at:], uint32(number))
		require.True(t, ok, "the chunk at %d", at)
		kinds = append(kinds, log[at+6])
		starts = append(starts, at)
		syncedOffsets = append(syncedOffsets, int(synced))
		at += chunkHeader + length
	}
	require.Equal(t, []byte{firstSyncChunk, lastOpeningChunk, lastOpeningChunk + 1, lastSyncChunk}, kinds)
	require.Equal(t, []int{logBlock, 2 * logBlock}, starts[2:])
	for _, synced := range syncedOffsets {
		require.LessOrEqual(t, synced, starts[1], "only the first write had been synced")
	}
}

// Compactions label their output with compactionCategory, and flushes do not. Only the former may run out of space.
func TestPebbleLabelsCompactions(t *testing.T) {
	fs := &creations{FS: vfs.NewMem()}
	s := openUncompacted(t, fs)
	writeTwoLayers(t, s, 2)
	_, category := fs.last(".sst")
	require.NotEqual(t, compactionCategory, category)

	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	_, category = fs.last(".sst")
	require.Equal(t, compactionCategory, category)
}

// Pebble switches manifests by creating a file with markerPrefix, before which disk.Create syncs the directory.
func TestPebbleMarksItsManifest(t *testing.T) {
	fs := &creations{FS: vfs.NewMem()}
	openUncompacted(t, fs)
	path, _ := fs.last("MANIFEST")
	require.True(t, strings.HasPrefix(fs.PathBase(path), markerPrefix), path)
}

// An excise takes a failed read for the end of the table that it cuts, and drops the rest. So disk.badBlock fails the
// store during a repair. That can go once Pebble returns the error.
func TestPebbleExciseDropsWhatItCannotRead(t *testing.T) {
	mem := vfs.NewMem()
	firstBlock := failingReads(firstBlockOf(table{file: ".sst"}))
	opts := &pebble.Options{
		FS: firstBlock.wrap(mem), FormatMajorVersion: pebble.FormatTableFormatV6,
		DisableAutomaticCompactions: true, DisableTableStats: true,
	}
	opts.Levels[0].BlockSize = 1
	db, err := pebble.Open("db", opts)
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	for _, key := range []string{"a", "m", "z"} {
		require.NoError(t, db.Set([]byte(key), nil, pebble.Sync))
	}
	require.NoError(t, db.Flush())

	f, err := mem.Create("replacement", vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(f), sstable.WriterOptions{TableFormat: db.TableFormat()})
	require.NoError(t, w.Set([]byte("m"), nil))
	require.NoError(t, w.Close())

	firstBlock.on.Store(true)
	excised := pebble.KeyRange{Start: []byte("m"), End: []byte("n")}
	_, err = db.IngestAndExcise(t.Context(), []string{"replacement"}, nil, nil, excised)
	require.NoError(t, err)
	firstBlock.on.Store(false)
	_, _, err = db.Get([]byte("a"))
	require.ErrorIs(t, err, pebble.ErrNotFound)
}

// writeTwoLayers writes overlapping tables, which a compaction must read instead of moving them.
func writeTwoLayers(t *testing.T, s *Store, keys int) {
	for version := range uint64(2) {
		for i := range keys {
			put(t, s, fmt.Sprint("key", i), cellOf(version, 500))
		}
		require.NoError(t, s.db.Flush())
	}
}

// creations records the files that are created.
type creations struct {
	vfs.FS
	mu         sync.Mutex
	paths      []string
	categories []vfs.DiskWriteCategory
}

func (c *creations) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paths = append(c.paths, path)
	c.categories = append(c.categories, category)
	return c.FS.Create(path, category)
}

// last returns the newest file whose path has the given part.
func (c *creations) last(part string) (string, vfs.DiskWriteCategory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, path := range slices.Backward(c.paths) {
		if strings.Contains(path, part) {
			return path, c.categories[i]
		}
	}
	return "", ""
}
