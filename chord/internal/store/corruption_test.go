package store

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

// flipCells is the number of cells that the WAL corruption tests write. At about 200 KB, they fill several
// blocks of one log.
const flipCells = 400

func writeFlipCells(t *testing.T, s *Store) {
	t.Helper()
	for i := range uint64(flipCells) {
		put(t, s, fmt.Sprintf("key%d", i), cellOf(i, 400))
	}
}

// flip flips one bit in the largest log, at the given percentage of its length.
func flip(t *testing.T, fs vfs.FS, percent int64) {
	t.Helper()
	names, err := fs.List("data/db")
	require.NoError(t, err)
	var path string
	size := int64(-1)
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			info, err := fs.Stat("data/db/" + name)
			require.NoError(t, err)
			if info.Size() > size {
				path, size = "data/db/"+name, info.Size()
			}
		}
	}
	require.Positive(t, size)
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	b, at := make([]byte, 1), size*percent/100
	_, err = f.ReadAt(b, at)
	require.NoError(t, err)
	b[0] ^= 4
	_, err = f.WriteAt(b, at)
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// TestFlippedLog flips a bit in the log that a crash leaves behind, after a member's first and second boot,
// in both early blocks and the last one. Open must report it, or it would silently lose acknowledged
// writes.
func TestFlippedLog(t *testing.T) {
	for boot := 1; boot <= 2; boot++ {
		mem := vfs.NewCrashableMem()
		opts := Options{Dir: "data", FS: mem}
		s := mustOpen(t, opts)
		if boot == 2 {
			require.NoError(t, s.Close())
			s = mustOpen(t, opts)
		}
		writeFlipCells(t, s)
		for _, percent := range []int64{5, 30, 70, 95, 99} {
			t.Run(fmt.Sprintf("boot %d, at %d%%", boot, percent), func(t *testing.T) {
				after := mem.CrashClone(vfs.CrashCloneCfg{})
				flip(t, after, percent)
				_, err := Open(Options{Dir: "data", FS: after})
				require.ErrorContains(t, err, "the data is damaged; move it away and start with an empty directory as a new member")
			})
		}
	}
}

// TestFlippedLogOfLargeValues covers large writes, where Pebble's synced offset falls behind with each
// block. Corruption must still be detected, and an intact log must not be reported as corrupt.
func TestFlippedLogOfLargeValues(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := mustOpen(t, Options{Dir: "data", FS: mem})
	for i := range uint64(30) {
		put(t, s, fmt.Sprintf("key%d", i), cellOf(i, 100_000))
	}
	require.NoError(t, mustOpen(t, Options{Dir: "data", FS: mem.CrashClone(vfs.CrashCloneCfg{})}).Close())
	for _, percent := range []int64{5, 30, 60, 80} { // the newest log holds about a dozen of the writes
		after := mem.CrashClone(vfs.CrashCloneCfg{})
		flip(t, after, percent)
		_, err := Open(Options{Dir: "data", FS: after})
		require.ErrorContains(t, err, "the data is damaged", "at %d%%", percent)
	}
}

// TestBlockPaddingIsNotCorruption ends a write at each of the last bytes of a block, which Pebble pads.
func TestBlockPaddingIsNotCorruption(t *testing.T) {
	for left := range 2 * chunkHeader {
		var text bytes.Buffer
		w := record.NewLogWriter(&text, 7, record.LogWriterConfig{WriteWALSyncOffsets: func() bool { return true }})
		for _, size := range []int{logBlock - chunkHeader - left, 1, 1, 1, 1} {
			_, err := w.WriteRecord(make([]byte, size))
			require.NoError(t, err)
		}
		require.NoError(t, w.Close())
		require.Equal(t, -1, damagedAt(text.Bytes(), 7), "%d bytes left", left)
		text.Bytes()[100]++
		require.Zero(t, damagedAt(text.Bytes(), 7), "%d bytes left", left)
	}
}

// damagedAt returns the offset at which a log is corrupt, or -1.
func damagedAt(text []byte, log uint32) int {
	c := walChecker{log: log, gap: -1}
	for block := range slices.Chunk(text, logBlock) {
		if c.damaged(block) {
			return c.gap
		}
	}
	return -1
}

// TestCleanStopEmptiesTheLog checks that a clean stop leaves nothing in the log, where a flipped bit could
// lose the last writes.
func TestCleanStopEmptiesTheLog(t *testing.T) {
	for _, percent := range []int64{0, 5, 30, 70, 95} {
		mem := vfs.NewMem()
		opts := Options{Dir: "data", FS: mem}
		s := mustOpen(t, opts)
		writeFlipCells(t, s)
		require.NoError(t, s.Close())
		flip(t, mem, percent)
		s = mustOpen(t, opts)
		for i := range uint64(flipCells) {
			c, ok, err := s.Load(fmt.Sprintf("key%d", i))
			require.NoError(t, err)
			require.True(t, ok, "cell %d, flipped at %d%%", i, percent)
			require.Equal(t, i, numberOf(c))
		}
		require.NoError(t, s.Close())
	}
}

// TestCloseDoesNotWaitForCompactions closes a store whose L0 is at or near its limit, with compactions
// disabled. A flush would block forever.
func TestCloseDoesNotWaitForCompactions(t *testing.T) {
	for _, tables := range []int{stopWritesL0 - 2, stopWritesL0 - 1, stopWritesL0} {
		mem := vfs.NewMem()
		opts := small(mem)
		opts.tune = noCompactions
		s := mustOpen(t, opts)
		for i := range tables {
			put(t, s, "key", cellOf(uint64(i), 0))
			require.NoError(t, s.db.Flush())
		}
		closed := make(chan error, 1)
		go func() { closed <- s.Close() }()
		require.NoError(t, wait(t, closed))
		c, ok, err := mustOpen(t, small(mem)).Load("key")
		require.NoError(t, err)
		require.True(t, ok)
		require.EqualValues(t, tables-1, numberOf(c))
	}
}

// TestStopWithFullDisk checks that a failed final flush is still a clean stop, because everything is in the
// log.
func TestStopWithFullDisk(t *testing.T) {
	for _, hit := range []func(errorfs.Op) bool{
		on(errorfs.OpCreate, ".sst"),
		on(errorfs.OpFileWrite, ".sst"),
		on(errorfs.OpFileWrite, "MANIFEST"),
		on(errorfs.OpCreate, ".log"),
		func(op errorfs.Op) bool { return op.Kind.ReadOrWrite() == errorfs.OpIsWrite },
	} {
		mem := vfs.NewMem()
		f := &fault{hit: hit, err: syscall.ENOSPC}
		opts := Options{Dir: "data", FS: f.wrap(mem)}
		var log bytes.Buffer
		opts.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		s := mustOpen(t, opts)
		writeFlipCells(t, s)
		f.on.Store(true)
		closed := make(chan error, 1)
		go func() { closed <- s.Close() }()
		require.NoError(t, wait(t, closed))
		require.Positive(t, f.hits.Load())
		require.Contains(t, log.String(), "no data is lost, it remains in the log")
		s = mustOpen(t, Options{Dir: "data", FS: mem})
		res, err := s.Scan(context.Background(), ScanOptions{Limit: 2 * flipCells})
		require.NoError(t, err)
		require.Len(t, res.Cells, flipCells)
	}
}

// TestEveryBitFlipIsDetected flips each bit of a log that is smaller than one block. Every flip must be
// detected, except in the last two writes, which have too few writes after them.
func TestEveryBitFlipIsDetected(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := mustOpen(t, Options{Dir: "data", FS: mem})
	const cells, undetected = 30, 2
	for i := range uint64(cells) {
		put(t, s, fmt.Sprintf("key%02d", i), cellOf(i, 50))
	}
	after := mem.CrashClone(vfs.CrashCloneCfg{})
	name, text := newestLog(t, after)
	require.Less(t, len(text), logBlock)
	number, err := strconv.ParseUint(strings.TrimSuffix(name, logSuffix), 10, 32)
	require.NoError(t, err)
	var chunks []int // start offsets
	for at := 0; at < len(text); {
		length, _, ok := parseChunk(text[at:], uint32(number))
		require.True(t, ok)
		chunks = append(chunks, at)
		at += chunkHeader + length
	}
	require.Len(t, chunks, cells+1, "the identity, and a batch for each cell")
	require.Equal(t, -1, damagedAt(text, uint32(number)))
	last := chunks[len(chunks)-undetected]
	for bit := range 8 * len(text) {
		text[bit/8] ^= 1 << (bit % 8)
		if gap := damagedAt(text, uint32(number)); bit/8 < last {
			require.GreaterOrEqual(t, gap, 0, "bit %d of %d", bit, 8*len(text))
			require.LessOrEqual(t, gap, bit/8)
			require.Contains(t, chunks, gap)
		}
		text[bit/8] ^= 1 << (bit % 8)
	}
	// A torn write is not corruption, wherever it ends.
	for size := range text {
		require.Equal(t, -1, damagedAt(text[:size], uint32(number)))
		cut := append(bytes.Clone(text[:size]), make([]byte, len(text)-size)...)
		require.Equal(t, -1, damagedAt(cut, uint32(number)))
	}
	require.Equal(t, -1, damagedAt(text, uint32(number)+1), "a recycled log ends in its old contents")
}

// newestLog returns the newest log's name and content.
func newestLog(t *testing.T, fs vfs.FS) (name string, text []byte) {
	t.Helper()
	names, err := fs.List("data/db")
	require.NoError(t, err)
	for _, n := range names {
		if strings.HasSuffix(n, logSuffix) {
			name = max(name, n)
		}
	}
	text, err = readFile(fs, "data/db/"+name, 1<<30)
	require.NoError(t, err)
	return name, text
}
