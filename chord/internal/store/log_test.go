package store

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func reopen(t testing.TB, s *Store, opts Options) *Store {
	t.Helper()
	require.NoError(t, s.Close())
	return mustOpen(t, opts)
}

// readAll reads pages until it reaches the end of the log.
func readAll(s *Store, opts LogOptions) (entries []LogEntry, end LogPosition, err error) {
	for {
		page, err := s.ReadLog(context.Background(), opts)
		entries = append(entries, page.Entries...)
		if err != nil || !page.More {
			return entries, page.Next, err
		}
		opts.After = page.Next
	}
}

func keysAfter(t testing.TB, s *Store, after LogPosition) (keys []string) {
	t.Helper()
	entries, end, err := readAll(s, LogOptions{After: after})
	require.NoError(t, err)
	require.Equal(t, s.LogEnd(), end)
	for _, e := range entries {
		keys = append(keys, e.Key)
	}
	return keys
}

func requireLost(t testing.TB, s *Store, after LogPosition) {
	t.Helper()
	_, err := s.ReadLog(t.Context(), LogOptions{After: after})
	require.ErrorIs(t, err, ErrLogPositionLost)
	require.NoError(t, s.Failed())
}

// putMany writes count cells in one batch. Each key ends with the cell's number.
func putMany(t testing.TB, s *Store, prefix string, from, count int) {
	t.Helper()
	writes := make([]register.Write, count)
	for i := range writes {
		writes[i] = register.Write{Key: fmt.Sprint(prefix, from+i), Cell: cellOf(uint64(from+i), 0)}
	}
	require.NoError(t, commit(t, s, 0, writes...))
}

func TestLogRecordsEveryCell(t *testing.T) {
	opts := small(vfs.NewMem())
	s := mustOpen(t, opts)
	start := s.LogEnd()
	txn := register.TxnID{Start: register.Ballot{Time: 5, Node: 6}, Attempt: 2}
	intent := cellOf(2, 0)
	intent.Value.Intent = &register.Intent{Txn: txn, Guard: true, Stamp: 3}
	require.NoError(t, commit(t, s, 0, register.Write{Mark: &register.Mark{HighWater: 9}}))
	require.Equal(t, start, s.LogEnd(), "a mark is not a change")
	require.NoError(t, commit(t, s, 0,
		register.Write{Key: "a", Cell: cellOf(1, 0)}, register.Write{Key: "gone", Drop: true}, register.Write{Key: "\x00internal", Cell: intent}))
	closed := make(chan error, 1)
	vote := ShardWrites{Writes: []register.Write{{Key: "a", Cell: cellOf(3, 0)}}, Done: func(uint64, error) {}}
	s.CommitVote([]ShardWrites{vote}, txn.Start, nil, func(err error) { closed <- err })
	require.NoError(t, wait(t, closed))
	require.Equal(t, s.Counter(), s.LogEnd().Number)

	at := func(n uint64) LogPosition { return LogPosition{start.Log, start.Number + n} }
	want := []LogEntry{
		{Position: at(1), Key: "a", Ballot: cellOf(1, 0).Accepted},
		{Position: at(3), Key: "\x00internal", Ballot: intent.Accepted, Txn: txn},
		{Position: at(4), Key: "a", Ballot: cellOf(3, 0).Accepted},
	}
	for _, from := range []string{"memory", "disk"} {
		page, err := s.ReadLog(t.Context(), LogOptions{After: start})
		require.NoError(t, err)
		require.Equal(t, LogPage{Entries: want, Next: s.LogEnd()}, page, from)
		for _, limits := range []LogOptions{{After: start, Limit: 1}, {After: start, Bytes: 1}} {
			page, err = s.ReadLog(t.Context(), limits)
			require.NoError(t, err)
			require.Equal(t, LogPage{Entries: want[:1], Next: at(2), More: true}, page, from)
		}
		page, err = s.ReadLog(t.Context(), LogOptions{After: at(1), Match: func(key string) bool { return key == "a" }})
		require.NoError(t, err)
		require.Equal(t, want[2:], page.Entries, from)
		requireLost(t, s, at(5))
		requireLost(t, s, LogPosition{})
		s = reopen(t, s, opts)
	}
	require.NoError(t, s.Close())
	_, err := s.ReadLog(t.Context(), LogOptions{After: start})
	require.ErrorIs(t, err, ErrClosed)
}

// A restored directory reuses both boot counts and numbers.
func TestLogOfRestoredDirectory(t *testing.T) {
	mem := vfs.NewCrashableMem()
	s := mustOpen(t, small(mem))
	put(t, s, "shared", cellOf(1, 0))
	shared, backup := s.LogEnd(), mem.CrashClone(vfs.CrashCloneCfg{})
	put(t, s, "same boot", cellOf(2, 0))
	sameBoot := s.LogEnd()
	s = reopen(t, s, small(mem))
	put(t, s, "next boot", cellOf(3, 0))
	nextBoot := s.LogEnd()

	restored := mustOpen(t, small(backup))
	put(t, restored, "other", cellOf(4, 0))
	require.Equal(t, nextBoot.Number, restored.LogEnd().Number)
	for range 2 {
		requireLost(t, restored, sameBoot)
		requireLost(t, restored, nextBoot)
		require.Equal(t, []string{"other"}, keysAfter(t, restored, shared))
		restored = reopen(t, restored, small(backup))
	}

	require.NoError(t, s.Close())
	require.NoError(t, discard(mem, "data", false))
	s = mustOpen(t, small(mem))
	put(t, s, "shared", cellOf(1, 0))
	require.Equal(t, shared.Number, s.LogEnd().Number)
	requireLost(t, s, shared)
}

func TestLogIsLostAfterBootWithoutLog(t *testing.T) {
	opts := small(vfs.NewMem())
	s := mustOpen(t, opts)
	put(t, s, "a", cellOf(1, 0))
	end, id := s.LogEnd(), s.Identity()
	id.Boot++
	require.NoError(t, s.db.Set(identityKey, encodeIdentity(id), pebble.Sync))
	s = reopen(t, s, opts)
	requireLost(t, s, end)
	require.Zero(t, logSize(t, s))
}

// logSize returns the size of the log's rows.
func logSize(t testing.TB, s *Store) (size uint64) {
	require.NoError(t, s.forEachRow(tableLog, nil, func(_, value []byte) error {
		size += uint64(logKeyBytes + len(value))
		return nil
	}))
	return size
}

func TestLogIsTrimmedBySize(t *testing.T) {
	opts := small(vfs.NewMem())
	opts.logBytes = 32 << 10
	s := mustOpen(t, opts)
	rng := rand.New(rand.NewPCG(1, 2))
	written := 0
	positions := map[LogPosition]int{}
	for round := range 400 {
		positions[s.LogEnd()] = written
		n := 1 + rng.IntN(20)
		putMany(t, s, "key", written, n)
		if written += n; round%37 == 0 {
			s = reopen(t, s, opts)
		}
		require.LessOrEqual(t, logSize(t, s), opts.logBytes+opts.logBytes/segmentsPerLog)
	}
	s = reopen(t, s, opts)
	require.Greater(t, logSize(t, s), opts.logBytes*5/8)
	lastLost, firstKept := -1, written
	for p, before := range positions {
		entries, _, err := readAll(s, LogOptions{After: p, Limit: 100})
		if err != nil {
			require.ErrorIs(t, err, ErrLogPositionLost)
			lastLost = max(lastLost, before)
			continue
		}
		firstKept = min(firstKept, before)
		require.Len(t, entries, written-before)
		require.Equal(t, fmt.Sprint("key", before), entries[0].Key)
	}
	require.Positive(t, lastLost)
	require.Less(t, lastLost, firstKept)
	require.Less(t, firstKept, written-500)
}

func TestLogBoundsItsSegments(t *testing.T) {
	s := mustOpen(t, small(vfs.NewMem()))
	b := s.db.NewBatch()
	require.NoError(t, s.changes.openSegment(b, make([]segment, maxSegments)))
	require.NoError(t, b.Close())
	require.Len(t, s.changes.segments, maxSegments)
}

func TestReadLogBoundsItsWork(t *testing.T) {
	s := mustOpen(t, Options{Memory: true})
	start := s.LogEnd()
	putMany(t, s, "k", 0, maxLogExamined+10)
	last := fmt.Sprint("k", maxLogExamined+9)
	opts := LogOptions{After: start, Match: func(key string) bool { return key == last }}
	page, err := s.ReadLog(t.Context(), opts)
	require.NoError(t, err)
	require.Equal(t, LogPage{Next: LogPosition{start.Log, start.Number + maxLogExamined}, More: true}, page)
	opts.After = page.Next
	page, err = s.ReadLog(t.Context(), opts)
	require.NoError(t, err)
	require.Len(t, page.Entries, 1)
	require.False(t, page.More)
}

// A reader at the start of the log races with trimming. It may lose its position, but never skips an entry.
func TestReadLogWhileTrimming(t *testing.T) {
	opts := small(vfs.NewMem())
	opts.logBytes = 2 * MaxChangesBytes
	s := mustOpen(t, opts)
	prefix := strings.Repeat("k", 16<<10)
	ctx, stop := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop()
	reader.Go(func() {
		for ctx.Err() == nil {
			s.changes.mu.Lock()
			oldest := LogPosition{s.changes.id, s.changes.segments[0].start}
			s.changes.mu.Unlock()
			page, _ := s.ReadLog(ctx, LogOptions{After: oldest, Limit: 3})
			for i, e := range page.Entries {
				// The cell of change n has the ballot n.
				if want := oldest.Number%(1<<bootBits) + uint64(i) + 1; e.Ballot.Time != want {
					t.Errorf("read change %d, want %d", e.Ballot.Time, want)
				}
			}
		}
	})
	for i := range uint64(1000) {
		put(t, s, prefix, cellOf(i, 0))
	}
	require.Positive(t, s.changes.trimmed.Load())
	require.NoError(t, s.Failed())
}

func TestDamagedLogFailsTheStore(t *testing.T) {
	for name, damage := range map[string]func(db *pebble.DB, row []byte) error{
		"missing row": func(db *pebble.DB, row []byte) error { return db.Delete(row, pebble.Sync) },
		"bad header":  func(db *pebble.DB, row []byte) error { return db.Set(row, []byte("x"), pebble.Sync) },
		"bad entry": func(db *pebble.DB, row []byte) error {
			value := append(make([]byte, logHeaderBytes), entryCell)
			putLogHeader(value, 1, 0)
			return db.Set(row, value, pebble.Sync)
		},
	} {
		t.Run(name, func(t *testing.T) {
			opts := small(vfs.NewMem())
			s := mustOpen(t, opts)
			start := s.LogEnd()
			put(t, s, "a", cellOf(1, 0))
			put(t, s, "b", cellOf(2, 0))
			require.NoError(t, damage(s.db, logKey(start.Number+1)))
			s = reopen(t, s, opts)
			_, err := s.ReadLog(t.Context(), LogOptions{After: start})
			require.ErrorIs(t, err, ErrFailed)
			require.ErrorIs(t, err, ErrDamaged)
		})
	}
	t.Run("segments", func(t *testing.T) {
		opts := small(vfs.NewMem())
		s := mustOpen(t, opts)
		require.NoError(t, s.db.Set(segmentsKey, []byte("x"), pebble.Sync))
		require.NoError(t, s.Close())
		_, err := Open(opts)
		require.ErrorContains(t, err, "the data is damaged")
	})
}

func TestLogIsNotCountedAsCells(t *testing.T) {
	s := mustOpen(t, small(vfs.NewMem()))
	for i := range uint64(500) {
		put(t, s, "a", cellOf(i, 0))
	}
	require.NoError(t, s.Reclaim(t.Context()))
	st, err := s.Stats()
	require.NoError(t, err)
	require.Positive(t, st.Cells)
	require.Less(t, st.Cells, uint64(20))
}

// Pebble frees the space of trimmed rows without being asked to.
func TestTrimmingFreesDiskSpace(t *testing.T) {
	opts := small(vfs.NewMem())
	opts.logBytes = 1 << 20
	s := mustOpen(t, opts)
	random := rand.NewChaCha8([32]byte{}) // keys that do not compress
	writes := make([]register.Write, 64)
	for i := range writes {
		key := make([]byte, 256)
		_, _ = random.Read(key)
		writes[i] = register.Write{Key: string(key), Cell: cellOf(1, 0)}
	}
	for range 1000 { // 16 times the size of the log
		require.NoError(t, commit(t, s, 0, writes...))
	}
	require.Eventually(t, func() bool {
		size, err := s.db.EstimateDiskUsage([]byte{tableLog}, []byte{tableLog + 1})
		return err == nil && size < 2*opts.logBytes
	}, deadline, time.Millisecond)
}
