package store

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const layeredKeys = 60

func layeredKey(i int) string { return fmt.Sprintf("key%02d", i) }

func layeredCell(version uint64) register.Cell {
	c := cellOf(version, 500)
	c.Value.Expires = 1
	return c
}

// layered returns the disk of a closed store that has version 2 of each key in a table above version 1, and
// that store's tables, newest first.
func layered(t *testing.T) (*vfs.MemFS, []table) {
	mem := vfs.NewCrashableMem()
	s := openUncompacted(t, mem)
	require.NoError(t, s.Install(configuration(1, 1)))
	for version := range uint64(2) {
		for i := range layeredKeys {
			put(t, s, layeredKey(i), layeredCell(version+1))
		}
		require.NoError(t, s.db.Flush())
	}
	tables, err := s.tables()
	require.NoError(t, err)
	slices.SortFunc(tables, func(a, b table) int { return int(b.number) - int(a.number) })
	require.NoError(t, s.Close())
	return mem, tables
}

func openUncompacted(t *testing.T, fs vfs.FS) *Store {
	opts := small(fs)
	opts.tune = noCompactions
	return mustOpen(t, opts)
}

func tableOf(tables []table, rows span) table {
	return tables[slices.IndexFunc(tables, func(t table) bool { return t.overlaps(rows) })]
}

func flipInTable(t *testing.T, fs vfs.FS, in table, at uint64) {
	f, err := fs.OpenReadWrite("data/db/"+in.file, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	b := []byte{0}
	_, err = f.ReadAt(b, int64(at))
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 4}, int64(at))
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, f.Close())
}

// unreadableKeys requires that every other key has version 2.
func unreadableKeys(t *testing.T, s *Store) (lost []string) {
	for i := range layeredKeys {
		c, found, err := s.Load(layeredKey(i))
		if err != nil {
			require.ErrorIs(t, err, register.ErrUnreadable)
			lost = append(lost, layeredKey(i))
			continue
		}
		require.True(t, found, i)
		require.EqualValues(t, 2, numberOf(c), i)
	}
	return lost
}

func scrubbed(t *testing.T, s *Store) []Damage {
	_, err := s.scrubber.scrub(true, false)
	require.NoError(t, err)
	return s.Damage()
}

// refill writes the unreadable keys again, and returns all keys in the holes.
func refill(t *testing.T, s *Store, d Damage) (keep []string) {
	for i := range layeredKeys {
		if key := layeredKey(i); slices.ContainsFunc(d.Holes, func(h Hole) bool { return h.After < key && key <= h.UpTo }) {
			keep = append(keep, key)
		}
	}
	for _, key := range unreadableKeys(t, s) {
		require.Contains(t, keep, key)
		put(t, s, key, layeredCell(2))
	}
	return keep
}

func TestDamageAnywhereInATableIsRepaired(t *testing.T) {
	intact, tables := layered(t)
	for _, in := range tables {
		if slices.ContainsFunc(vitalRows, in.overlaps) {
			continue
		}
		step := in.size * 3 / 4
		if in.number == tableOf(tables, cellRows).number {
			step = 130 // about the size of the filter and of the index
		}
		for at := uint64(3); at < in.size; at += step {
			t.Run(fmt.Sprintf("%s of %c at %d", in.file, in.start[0], at), func(t *testing.T) {
				mem := intact.CrashClone(vfs.CrashCloneCfg{})
				flipInTable(t, mem, in, at)
				s := openUncompacted(t, mem)
				damage := scrubbed(t, s)
				require.Len(t, damage, 1)
				require.NoError(t, s.Repair(damage[0], refill(t, s, damage[0])))
				require.Empty(t, scrubbed(t, s))
				require.Empty(t, unreadableKeys(t, s))
				requireExactHeads(t, s)
				expiring, err := s.Expiring(t.Context(), "", 0)
				require.NoError(t, err)
				require.Len(t, expiring.Keys, layeredKeys)
				if origin, whole := s.LogOrigin(); whole {
					page, err := s.ReadLog(t.Context(), LogOptions{After: origin})
					require.NoError(t, err)
					require.GreaterOrEqual(t, len(page.Entries), 2*layeredKeys)
				}
			})
		}
	}
}

func TestRepairDropsOnlyWhatTheCallerGivesUp(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	_, err := s.Scan(t.Context(), ScanOptions{})
	require.ErrorIs(t, err, register.ErrUnreadable)
	require.True(t, s.Damaged())
	wait(t, s.DamageFound())
	d, lost := s.Damage()[0], unreadableKeys(t, s)
	require.Less(t, len(lost), layeredKeys/2)
	require.ErrorIs(t, s.Repair(d, lost[:1]), register.ErrUnreadable)
	require.Equal(t, lost, unreadableKeys(t, s))

	cut, err := s.Cut()
	require.NoError(t, err)
	require.NoError(t, s.Repair(d, nil))
	page, err := s.Scan(t.Context(), ScanOptions{})
	require.NoError(t, err)
	require.Len(t, page.Cells, layeredKeys-len(lost), "version 1 must not come back")
	requireExactHeads(t, s)
	_, err = cut.Skim(t.Context(), SkimOptions{}, func(*Row) error { return nil })
	require.ErrorIs(t, err, register.ErrUnreadable)
}

func TestHeadsOutliveTheRepairOfCells(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	d := scrubbed(t, s)[0]
	lost, _, err := s.Load(layeredKey(0))
	require.ErrorIs(t, err, register.ErrUnreadable)
	require.Equal(t, register.Cell{Accepted: layeredCell(2).Accepted}, lost)
	require.Len(t, skimHeads(t, s, SkimOptions{Heads: true}), layeredKeys)

	require.NoError(t, s.Repair(d, refill(t, s, d)))
	require.Zero(t, s.heads.discards.Load())
}

func TestDamagedHeadsWaitForTheCells(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, headRows), 10)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	damage := scrubbed(t, s)
	require.Len(t, damage, 2)
	heads, cells := damage[0], damage[1]
	require.ErrorContains(t, s.Repair(heads, nil), "until the cells are repaired")
	require.NoError(t, s.Repair(cells, refill(t, s, cells)))
	require.NoError(t, s.Repair(heads, nil))
	require.Empty(t, scrubbed(t, s))
	requireExactHeads(t, s)
}

func TestRepairStopsAtFurtherDamage(t *testing.T) {
	mem, tables := layered(t)
	in := tableOf(tables, cellRows)
	flipInTable(t, mem, in, 10)
	s := openUncompacted(t, mem)
	d := scrubbed(t, s)[0]
	keep := refill(t, s, d)
	flipInTable(t, mem, in, in.size/2)
	require.ErrorContains(t, s.Repair(d, keep), "further damage")
	require.Greater(t, s.Damage()[0].Serial, d.Serial)
}

func TestCrashDuringRepair(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	var mu sync.Mutex
	var images []*vfs.MemFS
	f := &fault{hit: func(op errorfs.Op) bool {
		if op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpRemove {
			mu.Lock()
			defer mu.Unlock()
			images = append(images, mem.CrashClone(vfs.CrashCloneCfg{}))
		}
		return false
	}}
	s := openUncompacted(t, f.wrap(mem))
	d := scrubbed(t, s)[0]
	keep := refill(t, s, d)
	f.on.Store(true)
	require.NoError(t, s.Repair(d, keep))
	require.NoError(t, s.Close())
	require.NotEmpty(t, images)
	for _, image := range images {
		s := openUncompacted(t, image)
		for _, d := range scrubbed(t, s) {
			require.NoError(t, s.Repair(d, keep))
		}
		require.Empty(t, unreadableKeys(t, s))
		requireExactHeads(t, s)
		require.NoError(t, s.Close())
	}
}

func TestCompactionFindsDamage(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 10)
	s := openUncompacted(t, mem)
	require.ErrorIs(t, s.Reclaim(t.Context()), register.ErrUnreadable)
	wait(t, s.DamageFound())
	d := s.Damage()[0]
	require.NoError(t, s.Repair(d, refill(t, s, d)))
	require.NoError(t, s.Reclaim(t.Context()))
	require.Empty(t, unreadableKeys(t, s))
}

func TestScrubRunsAfterEachStartAndDaily(t *testing.T) {
	mem, tables := layered(t)
	synctest.Test(t, func(t *testing.T) {
		s := openUncompacted(t, mem)
		require.Empty(t, unreadableKeys(t, s)) // fills the caches
		flipInTable(t, mem, tableOf(tables, cellRows), 10)
		<-time.After(2 * scrubDelay)
		require.True(t, s.Damaged())
		require.NoError(t, s.Failed())

		flipInTable(t, mem, tableOf(tables, rowsOf(tableIdentity, tableIdentity)), 10)
		<-time.After(24 * time.Hour)
		require.ErrorIs(t, s.Failed(), ErrDamaged)
	})
}

func TestNewStoreIsScrubbedAfterTheInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		s := openUncompacted(t, mem)
		put(t, s, "k", cellOf(1, 500))
		require.NoError(t, s.db.Flush())
		synctest.Wait()
		tables, err := s.tables()
		require.NoError(t, err)
		flipInTable(t, mem, tableOf(tables, cellRows), 10)
		<-time.After(scrubInterval - time.Second)
		require.False(t, s.Damaged())
		<-time.After(scrubDelay)
		require.True(t, s.Damaged())
	})
}

// A purged cell just before a damaged block is unreadable, although its deletion is in an intact one.
func TestRepairDropsAPurgedCellAtTheBorder(t *testing.T) {
	mem, tables := layered(t)
	in := tableOf(tables, cellRows)
	flipInTable(t, mem, in, in.size/3)
	s := openUncompacted(t, mem)
	d, lost := scrubbed(t, s)[0], unreadableKeys(t, s)
	var border string
	for i := 0; layeredKey(i) < lost[0]; i++ {
		border = layeredKey(i)
	}
	require.GreaterOrEqual(t, d.Holes[0].After, border, "a readable cell is not in the hole")
	require.NoError(t, s.db.Delete(append([]byte{tableCell}, border...), nil))
	s.cache.clear()
	_, _, err := s.Load(border)
	require.ErrorIs(t, err, register.ErrUnreadable)
	d = s.Damage()[0]
	require.Less(t, d.Holes[0].After, border, "the other owners must be asked for it")
	require.NoError(t, s.Repair(d, nil))
	require.Empty(t, scrubbed(t, s))
}

// A compaction keeps deleted rows for an open cut. Later reads pass over any number of them, into the next block.
func TestRepairDropsPurgedCellsThatACutHasKept(t *testing.T) {
	const keys = 60
	for tenths := range uint64(7) {
		mem := vfs.NewCrashableMem()
		s := openUncompacted(t, mem)
		for i := range keys {
			put(t, s, layeredKey(i), cellOf(1, 1000))
		}
		require.NoError(t, s.db.Flush())
		cut, err := s.Cut()
		require.NoError(t, err)
		for i := range keys {
			if i%5 != 4 {
				require.NoError(t, s.db.Delete(appendCellKey(nil, layeredKey(i)), nil))
			}
		}
		require.NoError(t, s.db.Compact(t.Context(), []byte(cellRows.start), []byte(cellRows.end), false))
		cut.Close()
		tables, err := s.tables()
		require.NoError(t, err)
		require.NoError(t, s.Close())
		in := tableOf(tables, cellRows)
		flipInTable(t, mem, in, in.size*tenths/10)

		s = openUncompacted(t, mem)
		require.NoError(t, s.Repair(scrubbed(t, s)[0], nil), "damage at %d tenths", tenths)
		require.Empty(t, scrubbed(t, s))
	}
}

// Between keys that differ early, the index has a short separator instead of the last row of a block.
func TestRepairDropsAPurgedCellBeforeAShortSeparator(t *testing.T) {
	spacedKey := func(i int) string { return fmt.Sprintf("%c-key", '0'+2*i) }
	const keys = 36
	mem := vfs.NewCrashableMem()
	s := openUncompacted(t, mem)
	for i := range keys {
		put(t, s, spacedKey(i), cellOf(1, 2000))
	}
	require.NoError(t, s.db.Flush())
	tables, err := s.tables()
	require.NoError(t, err)
	require.NoError(t, s.Close())
	in := tableOf(tables, cellRows)
	flipInTable(t, mem, in, in.size/3)

	s = openUncompacted(t, mem)
	d := scrubbed(t, s)[0]
	var border string
	for i := range keys {
		if _, _, err := s.Load(spacedKey(i)); err != nil {
			break
		}
		border = spacedKey(i)
	}
	require.GreaterOrEqual(t, d.Holes[0].After, border, "a readable cell is not in the hole")
	require.NoError(t, s.db.Delete(append([]byte{tableCell}, border...), nil))
	s.cache.clear()
	_, _, err = s.Load(border)
	require.ErrorIs(t, err, register.ErrUnreadable)
	require.NoError(t, s.Repair(s.Damage()[0], nil))
	require.Empty(t, scrubbed(t, s))
}

func TestRepairOfAnySize(t *testing.T) {
	mem, tables := layered(t)
	flipInTable(t, mem, tableOf(tables, cellRows), 100)
	s := openUncompacted(t, mem)
	s.DeferAbandon(func() bool { return false })
	s.repairer.maxBytes = 1
	d := scrubbed(t, s)[0]
	keep := refill(t, s, d)
	require.ErrorIs(t, s.Repair(d, keep), ErrDamaged)

	d.AnySize = true
	require.NoError(t, s.Repair(d, keep))
	require.False(t, s.Damaged())
	require.NoError(t, s.damage.abandoned)
	require.Empty(t, unreadableKeys(t, s))
}
