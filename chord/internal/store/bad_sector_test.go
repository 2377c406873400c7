package store

import (
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// failingReads returns a fault that is off, and fails the reads that hit selects.
func failingReads(hit func(errorfs.Op) bool) *fault {
	return &fault{err: syscall.EIO, hit: func(op errorfs.Op) bool {
		return (op.Kind == errorfs.OpFileReadAt || op.Kind == errorfs.OpFileRead) && hit(op)
	}}
}

func anywhere(errorfs.Op) bool { return true }

// firstBlockOf selects the reads of a table's first data block.
func firstBlockOf(in table) func(errorfs.Op) bool {
	return func(op errorfs.Op) bool { return strings.HasSuffix(op.Path, in.file) && op.Offset == 0 }
}

// lastFor turns the fault on, and off again after d.
func (f *fault) lastFor(d time.Duration) {
	f.on.Store(true)
	time.AfterFunc(d, func() { f.on.Store(false) })
}

func requireWhole(t *testing.T, s *Store) {
	t.Helper()
	require.NoError(t, s.Failed())
	require.False(t, s.Damaged())
	require.Empty(t, unreadableKeys(t, s))
	requireExactHeads(t, s)
}

func TestPassingReadErrorsLeaveNoTrace(t *testing.T) {
	intact, tables := layered(t)
	opensTable := &fault{err: syscall.EIO, hit: on(errorfs.OpOpen, tableSuffix)}
	for name, tc := range map[string]struct {
		*fault
		lasts time.Duration
	}{
		"all files, for a second":    {failingReads(anywhere), time.Second},
		"all files, for an hour":     {failingReads(anywhere), time.Hour},
		"one block, for two seconds": {failingReads(firstBlockOf(tableOf(tables, cellRows))), 2 * time.Second},
		"opening tables":             {opensTable, time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openUncompacted(t, tc.wrap(intact.CrashClone(vfs.CrashCloneCfg{})))
				synctest.Wait()
				tc.lastFor(tc.lasts)
				s.Scrub()
				if tc.fault != opensTable { // Pebble has them open already
					require.NotEmpty(t, unreadableKeys(t, s))
				}
				<-time.After(tc.lasts + 2*damagePoll)
				require.NotZero(t, tc.hits.Load())
				require.Empty(t, s.DamageFound(), "no hole was recorded at any time")
				require.Empty(t, s.ScrubReport().Found)
				requireWhole(t, s)
			})
		})
	}
}

func TestBadSectorIsRepairedInPlace(t *testing.T) {
	mem, tables := layered(t)
	synctest.Test(t, func(t *testing.T) {
		f := failingReads(firstBlockOf(tableOf(tables, cellRows)))
		f.on.Store(true)
		s := openUncompacted(t, f.wrap(mem))
		lost := unreadableKeys(t, s)
		require.NotEmpty(t, lost)
		require.Less(t, len(lost), layeredKeys/2)
		wait(t, s.DamageFound())
		d, attempts := s.Damage()[0], f.hits.Load()
		require.Len(t, d.Holes, 1)
		keep := refill(t, s, d)
		require.Equal(t, attempts, f.hits.Load(), "a known sector is not tried again for each read")
		require.NoError(t, s.Repair(d, keep))
		requireWhole(t, s)
	})
}

func TestHoleClosesOnceItsSectorIsReadable(t *testing.T) {
	intact, tables := layered(t)
	for _, repairsAtOnce := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := failingReads(firstBlockOf(tableOf(tables, cellRows)))
			f.on.Store(true)
			s := openUncompacted(t, f.wrap(intact.CrashClone(vfs.CrashCloneCfg{})))
			d := scrubbed(t, s)[0]
			f.on.Store(false)
			if repairsAtOnce {
				require.Error(t, s.Repair(d, nil))
			} else {
				<-time.After(recheckInterval + 2*damagePoll)
			}
			require.Empty(t, unreadableKeys(t, s))
			d = s.Damage()[0]
			require.Empty(t, d.Holes)
			require.NoError(t, s.Repair(d, nil))
			requireWhole(t, s)
		})
	}
}

// TestRepairLosesNothingToAReadError fails the n-th read of a repair, for every n.
func TestRepairLosesNothingToAReadError(t *testing.T) {
	// The damaged table is between an older one that reaches beyond it, and a newer one with a key in the hole.
	const late = "key20-late"
	mem := vfs.NewCrashableMem()
	s := openUncompacted(t, mem)
	for i := range layeredKeys {
		size := 500
		if i >= 18 && i < 26 {
			size = 9000 // a block each, so that no earlier read has cached the blocks at the cuts
		}
		put(t, s, layeredKey(i), cellOf(2, size))
	}
	require.NoError(t, s.db.Flush())
	for i := 20; i < 24; i++ {
		put(t, s, layeredKey(i), layeredCell(2))
	}
	require.NoError(t, s.db.Flush())
	tables, err := s.tables()
	require.NoError(t, err)
	require.NoError(t, s.Close())
	for _, in := range tables {
		if in.start == string(tableCell)+layeredKey(20) {
			flipInTable(t, mem, in, 10)
		}
	}
	for n, hit := int64(1), true; hit; n++ {
		synctest.Test(t, func(t *testing.T) {
			var reads atomic.Int64
			f := failingReads(func(errorfs.Op) bool { return reads.Add(1) == n })
			s := openUncompacted(t, f.wrap(mem.CrashClone(vfs.CrashCloneCfg{})))
			d := scrubbed(t, s)[0]
			keep := refill(t, s, d)
			put(t, s, late, layeredCell(2)) // after the listing, so it is not in keep
			require.NoError(t, s.db.Flush())
			s.cache.clear()
			synctest.Wait()
			f.on.Store(true)
			err := s.Repair(d, keep)
			f.on.Store(false)
			hit = f.hits.Load() > 0
			<-time.After(2 * damagePoll)
			if err != nil {
				require.NoError(t, s.Repair(s.Damage()[0], keep), "read %d", n)
			}
			require.Empty(t, unreadableKeys(t, s), "read %d", n)
			_, found, err := s.Load(late)
			require.NoError(t, err)
			require.True(t, found, "read %d", n)
		})
	}
}

func TestRepairKeepsALateWriteWhoseTableFailsOnce(t *testing.T) {
	const late = "key00-late"
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	synctest.Test(t, func(t *testing.T) {
		var copying atomic.Bool
		var newest table
		f := &fault{err: syscall.EIO, hit: func(op errorfs.Op) bool {
			if op.Kind == errorfs.OpMkdirAll {
				copying.Store(true)
			}
			return copying.Load() && op.Kind == errorfs.OpFileReadAt && firstBlockOf(newest)(op)
		}}
		s := openUncompacted(t, f.wrap(mem))
		d := scrubbed(t, s)[0]
		keep := refill(t, s, d)
		require.NoError(t, s.db.Flush())
		put(t, s, late, layeredCell(2))
		require.NoError(t, s.db.Flush())
		s.changes.writing.Lock()
		require.NoError(t, s.heads.discard()) // they would name the key
		s.changes.writing.Unlock()
		s.cache.clear()
		tables, err := s.tables()
		require.NoError(t, err)
		for _, other := range tables {
			if other.start == string(tableCell)+late {
				newest = other
			}
		}
		f.on.Store(true)
		require.Error(t, s.Repair(d, keep))
		f.on.Store(false)
		<-time.After(2 * damagePoll)
		require.NoError(t, s.Repair(s.Damage()[0], keep))
		_, found, err := s.Load(late)
		require.NoError(t, err)
		require.True(t, found)
	})
}

func TestOpenWithReadErrors(t *testing.T) {
	intact, tables := layered(t)
	inDatabase := func(op errorfs.Op) bool { return strings.Contains(op.Path, "/db/") }
	inManifest := func(op errorfs.Op) bool { return strings.Contains(op.Path, manifestPrefix) }
	identity := firstBlockOf(tableOf(tables, rowsOf(tableIdentity, tableIdentity)))
	for name, tc := range map[string]struct {
		hit            func(errorfs.Op) bool
		lasts          time.Duration
		fails, damaged bool
	}{
		"all files, briefly":     {hit: inDatabase, lasts: 2 * time.Second},
		"all files, for long":    {hit: inDatabase, lasts: time.Minute, fails: true},
		"the identity, briefly":  {hit: identity, lasts: 2 * time.Second},
		"the identity, for long": {hit: identity, lasts: time.Minute, fails: true, damaged: true},
		"the manifest, for long": {hit: inManifest, lasts: time.Minute, fails: true, damaged: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := failingReads(tc.hit)
				opts := small(f.wrap(intact.CrashClone(vfs.CrashCloneCfg{})))
				f.lastFor(tc.lasts)
				s, err := Open(opts)
				if tc.fails {
					require.ErrorIs(t, err, syscall.EIO)
					require.Equal(t, tc.damaged, errors.Is(err, ErrDamaged), err)
					<-time.After(tc.lasts)
					s, err = Open(opts)
				}
				require.NoError(t, err)
				defer s.Close()
				requireWhole(t, s)
				_, whole := s.LogOrigin()
				require.True(t, whole, "the change log is kept")
			})
		})
	}
}

// Pebble's own error for a mismatch would show that it has searched the block for a flipped bit.
func TestPebbleNeverSeesAWrongChecksum(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	_, _, err := s.db.Get(appendCellKey(nil, layeredKey(0)))
	require.True(t, pebble.IsCorruptionError(err))
	require.ErrorIs(t, err, errChecksum)
	require.ErrorIs(t, scrubbed(t, s)[0].tables[0].fault, errChecksum)
}

func TestWritesGoOnWhileARepairReadsTheBadSector(t *testing.T) {
	mem, tables := layered(t)
	synctest.Test(t, func(t *testing.T) {
		var s *Store
		var repairing atomic.Bool
		sector := firstBlockOf(tableOf(tables, cellRows))
		f := failingReads(func(op errorfs.Op) bool {
			if sector(op) && repairing.Load() {
				require.True(t, s.changes.writing.TryLock(), "writes are waiting")
				s.changes.writing.Unlock()
			}
			return sector(op)
		})
		f.on.Store(true)
		s = openUncompacted(t, f.wrap(mem))
		d := scrubbed(t, s)[0]
		keep := refill(t, s, d)
		synctest.Wait()
		repairing.Store(true)
		require.NoError(t, s.Repair(d, keep))
	})
}

func TestAbandonedStoreServesUntilItIsDispensable(t *testing.T) {
	intact, tables := layered(t)
	for _, heals := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := failingReads(firstBlockOf(tableOf(tables, rowsOf(tableIdentity, tableIdentity))))
			s := openUncompacted(t, f.wrap(intact.CrashClone(vfs.CrashCloneCfg{})))
			var dispensable atomic.Bool
			s.DeferAbandon(dispensable.Load)
			f.on.Store(true)
			require.ErrorIs(t, s.Repair(scrubbed(t, s)[0], nil), ErrDamaged)
			<-time.After(time.Minute)
			put(t, s, "new", cellOf(1, 0))
			require.Empty(t, unreadableKeys(t, s))

			f.on.Store(!heals)
			<-time.After(time.Minute)
			dispensable.Store(true)
			<-time.After(time.Minute)
			if heals {
				require.NoError(t, s.Repair(s.Damage()[0], nil))
				requireWhole(t, s)
			} else {
				require.ErrorIs(t, s.Failed(), ErrDamaged)
			}
		})
	}
}

// stackTables writes until L0 is at the limit for writes.
func stackTables(t *testing.T, s *Store) {
	for s.db.Metrics().Levels[0].Sublevels < stopWritesL0 {
		put(t, s, layeredKey(layeredKeys-1), layeredCell(2))
		require.NoError(t, s.db.Flush())
	}
}

func TestWritesWaitForCompactionsUnlessATableIsDamaged(t *testing.T) {
	mem, tables := layered(t)
	synctest.Test(t, func(t *testing.T) {
		s := openUncompacted(t, mem)
		stackTables(t, s)
		put(t, s, "large", cellOf(1, int(s.opts.memTable/2)))
		done := make(chan error, 1)
		write := register.Write{Key: "next", Cell: cellOf(1, 0)}
		s.Commit(0, []register.Write{write}, func(_ uint64, err error) { done <- err })
		<-time.After(time.Second)
		require.Empty(t, done)

		flipInTable(t, mem, tableOf(tables, cellRows), 10)
		d := scrubbed(t, s)[0]
		require.NoError(t, wait(t, done))
		require.NoError(t, s.Repair(d, refill(t, s, d)))
		requireWhole(t, s)
	})
}
