package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

const (
	// maxRepairBytes limits the tables that overlap the damage. Repair copies their rows while all writes wait.
	maxRepairBytes = 256 << 20
	// repairName is the directory, inside the database, in which Repair writes its tables.
	repairName = "repair"
)

// Repair atomically replaces damaged tables with all the rows in their range that can still be read. A cell
// that cannot be read is dropped, together with its older versions. The caller must therefore first write
// again each cell in d.Holes that it cannot load and that matters, and must list all keys that matter in keep.
// If one of those is unreadable, or if there is more damage than d describes, Repair drops nothing and fails.
//
// Writes wait while Repair copies the rows, and open cuts become invalid.
func (s *Store) Repair(d Damage, keep []string) error {
	if err := s.repair(&d, keep); err != nil {
		return fmt.Errorf("store: replace the damaged tables: %w", err)
	}
	return nil
}

func (s *Store) repair(d *Damage, keep []string) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	s.repairing.Lock()
	defer s.repairing.Unlock()
	for _, t := range d.tables {
		if err := t.checkVital(); err != nil {
			return s.abandon(err)
		}
	}
	if d.loses(headRows) && !d.loses(cellRows) && s.hasLost(cellRows) {
		return errors.New("the remaining heads are kept until the cells are repaired") // they name the lost cells
	}
	// The tables are examined before writes wait, which leaves only those that are written in the meantime.
	around := &surroundings{damage: d, rows: map[string]bool{}, examined: map[uint64]bool{}}
	err := s.examineAround(around, true)
	if err == nil {
		err = s.replace(around, keep)
	}
	if err == errRepairTooLarge {
		return s.giveUp(d)
	}
	if err != nil {
		return err
	}
	s.endPause()
	return s.forgetReplaced()
}

// replace is the part of a repair for which writes wait.
func (s *Store) replace(around *surroundings, keep []string) error {
	d, rows := around.damage, around.rows
	s.changes.writing.Lock()
	defer s.changes.writing.Unlock()
	serial := s.damageSerial()
	if held, ok := s.intactHeads(d); ok {
		keep = slices.Concat(keep, held)
	} else if s.damageSerial() != serial {
		return errOtherDamage
	} else if err := s.discardHeads(); err != nil {
		return err
	}
	if err := s.rewriteDerived(d); err != nil {
		return err
	}
	s.applying.Lock()
	defer s.applying.Unlock()
	if err := s.flush(); err != nil {
		return err
	}
	if err := s.examineAround(around, false); err != nil {
		return err
	}
	for _, key := range keep {
		if row := string(tableCell) + key; d.start <= row && row < d.end {
			rows[row] = true
		}
	}
	defer s.removeRepairFiles()
	paths, err := s.copyRows(rows)
	if err != nil {
		return err
	}
	if s.damageSerial() != serial {
		return errOtherDamage // a row that was skipped may be intact
	}
	return s.swapTables(around, paths)
}

func (s *Store) damageSerial() uint64 {
	s.damage.mu.Lock()
	defer s.damage.mu.Unlock()
	return s.damage.serial
}

var (
	errRepairTooLarge = errors.New("affects too much data to be repaired in place")
	errOtherDamage    = errors.New("a read of another table has failed")
)

// giveUp abandons the store, unless the tables have failed only once and were intact when they were examined.
func (s *Store) giveUp(d *Damage) error {
	if slices.ContainsFunc(d.tables, func(t table) bool { return t.fault != nil }) {
		return s.Abandon(fmt.Sprintf("the damage in %v %v", d.Files, errRepairTooLarge))
	}
	s.damage.mu.Lock()
	defer s.damage.mu.Unlock()
	for _, t := range d.tables {
		if s.damage.tables[t.number].fault == nil {
			delete(s.damage.tables, t.number)
		}
	}
	s.publishDamage()
	return nil
}

// flush moves all rows into tables. The caller must hold dbMu.
func (s *Store) flush() error {
	flushed, err := s.db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
	case <-s.running.Done():
	}
	return cmp.Or(s.disk.err(), s.running.Err())
}

// rewriteDerived rebuilds the indexes and restarts the change log if they have lost rows.
func (s *Store) rewriteDerived(d *Damage) error {
	if d.loses(derivedRows...) {
		if d.loses(cellRows) {
			return s.Abandon("a table has lost both cells and their indexes")
		}
		// With a first key, the rebuild only adds rows, so the indexes stay usable.
		if err := s.rebuild([]byte{0}); err != nil {
			return s.readError(err)
		}
	}
	if !d.loses(logRows) || len(s.changes.segments) == 0 {
		return nil
	}
	b := s.db.NewBatch()
	if err := errors.Join(s.trimLog(b, s.changes.counter), s.openSegment(b, nil)); err != nil {
		return errors.Join(err, b.Close())
	}
	return s.apply(b)
}

// surroundings describes the tables that overlap some damage.
type surroundings struct {
	damage *Damage
	// rows holds the keys that they have in the range of the damage, and for each whether it is outside the holes.
	rows     map[string]bool
	examined map[uint64]bool // by number
	cut      map[string]bool // the paths of those that reach beyond the damage
}

// examineAround adds the tables that have not been examined yet, and fails if their damage is not as described.
// Unless diagnose is set, it leaves it to watchDamage to find out what has changed.
func (s *Store) examineAround(a *surroundings, diagnose bool) error {
	pin, err := s.db.NewIter(nil) // keeps compactions from removing the files
	if err != nil {
		return err
	}
	defer pin.Close()
	tables, err := s.tables()
	if err != nil {
		return err
	}
	d := a.damage
	tables = slices.DeleteFunc(tables, func(t table) bool { return !t.overlaps(d.span) })
	size := uint64(0)
	for _, t := range tables {
		size += t.size
	}
	if size > maxRepairBytes {
		return errRepairTooLarge
	}
	e := examination{visit: a.addRow}
	if diagnose {
		e.patience = badSectorTime
	}
	a.cut = map[string]bool{}
	for _, t := range tables {
		if t.clip(d.span) != t.span {
			a.cut[s.tablePath(t.file)] = true
		}
		described := d.describe(t.number)
		if recorded := s.recorded(t.number); !recorded.sameDamage(described) {
			return fmt.Errorf("%s has further damage", t.file)
		}
		if a.examined[t.number] {
			continue
		}
		if err := s.examine(&t, e); err != nil {
			return fmt.Errorf("read %s: %w", t.file, err)
		}
		if t.sameDamage(described) {
			a.examined[t.number] = true
			continue
		}
		if diagnose {
			s.recordDamage(t)
		} else {
			s.suspect(&pebble.DataCorruptionInfo{Path: t.file, Details: t.fault})
		}
		return fmt.Errorf("%s has further damage, or less", t.file)
	}
	return nil
}

func (a *surroundings) addRow(key []byte) {
	if d, row := a.damage, string(key); d.start <= row && row < d.end {
		a.rows[row] = !slices.ContainsFunc(d.lost, span{row, row + "\x00"}.overlaps)
	}
}

// describe returns a table of d, or an intact one if d has none of that number.
func (d *Damage) describe(number uint64) table {
	for _, t := range d.tables {
		if t.number == number {
			return t
		}
	}
	return table{}
}

// recorded returns a damaged table, or an intact one if none of that number is known.
func (s *Store) recorded(number uint64) table {
	s.damage.mu.Lock()
	defer s.damage.mu.Unlock()
	return s.damage.tables[number]
}

// copyRows writes the current values of rows to new tables. It skips a row that is unreadable, unless the map
// says that it is required.
func (s *Store) copyRows(rows map[string]bool) (paths []string, err error) {
	s.removeRepairFiles()
	dir := s.tablePath(repairName)
	if err := s.dir.fs.MkdirAll(dir, databaseMode); err != nil {
		return nil, err
	}
	var w *sstable.Writer
	finish := func() (err error) {
		if w != nil {
			err, w = w.Close(), nil
		}
		return err
	}
	add := func(row, value []byte) error {
		if w == nil {
			path := s.dir.fs.PathJoin(dir, strconv.Itoa(len(paths)))
			f, err := s.disk.Create(path, compactionCategory) // a lack of space must not fail the store
			if err != nil {
				return err
			}
			paths = append(paths, path)
			w = sstable.NewWriter(objstorageprovider.NewFileWritable(f), s.tableOptions().MakeWriterOptions(0, s.db.TableFormat()))
		}
		if err := w.Set(row, value); err != nil || w.Raw().EstimatedSize() < s.volume.atOpen.scale(tableBytes) {
			return err
		}
		return finish()
	}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		value, found, err := s.currentRow([]byte(row))
		if found {
			err = add([]byte(row), value)
		} else if !rows[row] {
			err = unlessUnreadable(err)
		}
		if err = cmp.Or(err, s.running.Err()); err != nil {
			return nil, errors.Join(err, finish())
		}
	}
	return paths, finish()
}

// currentRow returns a copy of a row's value. Like Load, it prefers the cell cache.
func (s *Store) currentRow(row []byte) (value []byte, found bool, err error) {
	if row[0] == tableCell {
		if value, known := s.cache.cells.HasGet(nil, row[1:]); known {
			return value, len(value) > 0, nil
		}
	}
	found, err = s.lookup(row, func(v []byte) error { value = slices.Clone(v); return nil })
	return value, found && err == nil, err
}

// swapTables replaces all rows in the range of the damage with those of the tables at paths. Pebble cuts the tables
// that reach beyond that range, and must not meet a bad block while it does; see disk.badBlock.
func (s *Store) swapTables(around *surroundings, paths []string) (err error) {
	rows := around.damage.span
	defer s.disk.bePatient()()
	s.disk.cutting.Store(&around.cut)
	defer s.disk.cutting.Store(nil)
	s.swapping.Lock()
	defer s.swapping.Unlock()
	if err := s.disk.err(); err != nil {
		return err
	}
	s.swaps++
	if r := (pebble.KeyRange{Start: []byte(rows.start), End: []byte(rows.end)}); len(paths) == 0 {
		err = s.db.Excise(s.running, r)
	} else {
		_, err = s.db.IngestAndExcise(s.running, paths, nil, nil, r)
	}
	if err == nil {
		s.cache.clear() // it may hold a cell that was dropped
	}
	return cmp.Or(s.disk.err(), err)
}

// removeRepairFiles removes what Repair has left behind. The caller must hold s.repairing.
func (s *Store) removeRepairFiles() { _ = s.disk.RemoveAll(s.tablePath(repairName)) }

// newIter opens an iterator on the database, or on cut if that is not nil. Pebble removes the old rows of a
// swap just before it shows the new ones, and never shows the new ones to an earlier snapshot.
func (s *Store) newIter(cut *Cut, opts *pebble.IterOptions) (*pebble.Iterator, error) {
	s.swapping.RLock()
	defer s.swapping.RUnlock()
	switch {
	case cut == nil:
		return s.db.NewIter(opts)
	case cut.swaps != s.swaps:
		return nil, fmt.Errorf("the cut is older than a repair: %w", register.ErrUnreadable)
	}
	return cut.snapshot.NewIter(opts)
}
