package store

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const (
	// maxRepairBytes limits the tables that overlap the damage. Repair copies their rows while all writes wait.
	maxRepairBytes = 256 << 20
	// repairName is the directory, inside the database, in which Repair writes its tables.
	repairName = "repair"
)

// repairer replaces the damaged tables of a store.
type repairer struct {
	store *Store
	// maxBytes replaces maxRepairBytes in tests.
	maxBytes uint64
	// mu is held throughout a repair.
	mu sync.Mutex
}

// Repair atomically replaces damaged tables with all the rows in their range that can still be read. A cell
// that cannot be read is dropped, together with its older versions. The caller must therefore first write
// again each cell in d.Holes that it cannot load and that matters, and must list all keys that matter in keep.
// If one of those is unreadable, or if there is more damage than d describes, Repair drops nothing and fails.
//
// Writes wait while Repair copies the rows, and open cuts become invalid.
func (s *Store) Repair(d Damage, keep []string) error {
	if err := s.repairer.repair(&d, keep); err != nil {
		return fmt.Errorf("store: replace the damaged tables: %w", err)
	}
	return nil
}

func (r *repairer) repair(d *Damage, keep []string) error {
	if err := r.store.acquire(); err != nil {
		return err
	}
	defer r.store.release()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range d.tables {
		if err := t.checkVital(); err != nil {
			return r.store.damage.abandon(err)
		}
	}
	if d.loses(headRows) && !d.loses(cellRows) && r.store.damage.hasLost(cellRows) {
		return errors.New("the remaining heads are kept until the cells are repaired") // they name the lost cells
	}
	// The tables are examined before writes wait, which leaves only those that are written in the meantime.
	around := &surroundings{damage: d, rows: map[string]bool{}, examined: map[uint64]bool{}}
	err := r.examineAround(around, true)
	if err == nil {
		err = r.replace(around, keep)
	}
	if err == errRepairTooLarge {
		return r.giveUp(d)
	}
	if err != nil {
		return err
	}
	r.store.endPause()
	return r.store.damage.forgetReplaced()
}

// replace is the part of a repair for which writes wait.
func (r *repairer) replace(around *surroundings, keep []string) error {
	d, rows := around.damage, around.rows
	r.store.changes.writing.Lock()
	defer r.store.changes.writing.Unlock()
	serial := r.store.damage.currentSerial()
	if held, ok := r.store.heads.intactKeys(d); ok {
		keep = slices.Concat(keep, held)
	} else if r.store.damage.currentSerial() != serial {
		return errOtherDamage
	} else if err := r.store.heads.discard(); err != nil {
		return err
	}
	if err := r.rewriteDerived(d); err != nil {
		return err
	}
	r.store.applying.Lock()
	defer r.store.applying.Unlock()
	if err := r.store.flush(); err != nil {
		return err
	}
	if err := r.examineAround(around, false); err != nil {
		return err
	}
	for _, key := range keep {
		if row := string(tableCell) + key; d.start <= row && row < d.end {
			rows[row] = true
		}
	}
	defer r.removeRepairFiles()
	paths, err := r.copyRows(rows)
	if err != nil {
		return err
	}
	if r.store.damage.currentSerial() != serial {
		return errOtherDamage // a row that was skipped may be intact
	}
	return r.swapTables(around, paths)
}

func (l *damageList) currentSerial() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.serial
}

var (
	errRepairTooLarge = errors.New("affects too much data to be repaired in place")
	errOtherDamage    = errors.New("a read of another table has failed")
)

// giveUp abandons the store, unless the tables have failed only once and were intact when they were examined.
func (r *repairer) giveUp(d *Damage) error {
	if slices.ContainsFunc(d.tables, func(t table) bool { return t.fault != nil }) {
		return r.store.Abandon(fmt.Sprintf("the damage in %v %v", d.Files, errRepairTooLarge))
	}
	r.store.damage.mu.Lock()
	defer r.store.damage.mu.Unlock()
	for _, t := range d.tables {
		if r.store.damage.tables[t.number].fault == nil {
			delete(r.store.damage.tables, t.number)
		}
	}
	r.store.damage.publishDamage()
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
func (r *repairer) rewriteDerived(d *Damage) error {
	if d.loses(derivedRows...) {
		if d.loses(cellRows) {
			return r.store.Abandon("a table has lost both cells and their indexes")
		}
		// With a first key, the rebuild only adds rows, so the indexes stay usable.
		if err := r.store.rebuild([]byte{0}); err != nil {
			return r.store.readError(err)
		}
	}
	if !d.loses(logRows) {
		return nil
	}
	b := r.store.db.NewBatch()
	if err := errors.Join(r.store.changes.trim(b, r.store.changes.counter), r.store.changes.openSegment(b, nil)); err != nil {
		return errors.Join(err, b.Close())
	}
	return r.store.apply(b)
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
func (r *repairer) examineAround(a *surroundings, diagnose bool) error {
	pin, err := r.store.db.NewIter(nil) // keeps compactions from removing the files
	if err != nil {
		return err
	}
	defer pin.Close()
	tables, err := r.store.tables()
	if err != nil {
		return err
	}
	d := a.damage
	tables = slices.DeleteFunc(tables, func(t table) bool { return !t.overlaps(d.span) })
	size := uint64(0)
	for _, t := range tables {
		size += t.size
	}
	if size > cmp.Or(r.maxBytes, maxRepairBytes) && !d.AnySize {
		return errRepairTooLarge
	}
	e := examination{visit: a.addRow}
	if diagnose {
		e.patience = badSectorTime
	}
	a.cut = map[string]bool{}
	for _, t := range tables {
		if t.clip(d.span) != t.span {
			a.cut[r.store.tablePath(t.file)] = true
		}
		described := d.describe(t.number)
		if recorded := r.store.damage.recorded(t.number); !recorded.sameDamage(described) {
			return fmt.Errorf("%s has further damage", t.file)
		}
		if a.examined[t.number] {
			continue
		}
		if err := r.store.examine(&t, e); err != nil {
			return fmt.Errorf("read %s: %w", t.file, err)
		}
		if t.sameDamage(described) {
			a.examined[t.number] = true
			continue
		}
		if diagnose {
			r.store.damage.recordDamage(t)
		} else {
			r.store.damage.suspect(&pebble.DataCorruptionInfo{Path: t.file, Details: t.fault})
		}
		return fmt.Errorf("%s has further damage, or less", t.file)
	}
	return nil
}

func (a *surroundings) addRow(key, _ []byte) {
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
func (l *damageList) recorded(number uint64) table {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.tables[number]
}

// copyRows writes the current values of rows to new tables. It skips a row that is unreadable, unless the map
// says that it is required.
func (r *repairer) copyRows(rows map[string]bool) (paths []string, err error) {
	r.removeRepairFiles()
	dir := r.store.tablePath(repairName)
	if err := r.store.dir.fs.MkdirAll(dir, databaseMode); err != nil {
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
			path := r.store.dir.fs.PathJoin(dir, strconv.Itoa(len(paths)))
			f, err := r.store.disk.Create(path, compactionCategory) // a lack of space must not fail the store
			if err != nil {
				return err
			}
			paths = append(paths, path)
			w = sstable.NewWriter(objstorageprovider.NewFileWritable(f), r.store.tableOptions().MakeWriterOptions(0, r.store.db.TableFormat()))
		}
		if err := w.Set(row, value); err != nil || w.Raw().EstimatedSize() < r.store.volume.atOpen.scale(tableBytes) {
			return err
		}
		return finish()
	}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		value, found, err := r.store.currentRow([]byte(row))
		if found {
			err = add([]byte(row), value)
		} else if !rows[row] {
			err = unlessUnreadable(err)
		}
		if err = cmp.Or(err, r.store.running.Err()); err != nil {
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
func (r *repairer) swapTables(around *surroundings, paths []string) (err error) {
	rows := around.damage.span
	defer r.store.disk.bePatient()()
	r.store.disk.cutting.Store(&around.cut)
	defer r.store.disk.cutting.Store(nil)
	r.store.swapping.Lock()
	defer r.store.swapping.Unlock()
	if err := r.store.disk.err(); err != nil {
		return err
	}
	r.store.swaps++
	if excised := (pebble.KeyRange{Start: []byte(rows.start), End: []byte(rows.end)}); len(paths) == 0 {
		err = r.store.db.Excise(r.store.running, excised)
	} else {
		_, err = r.store.db.IngestAndExcise(r.store.running, paths, nil, nil, excised)
	}
	if err == nil {
		r.store.cache.clear() // it may hold a cell that was dropped
	}
	return cmp.Or(r.store.disk.err(), err)
}

// removeRepairFiles removes what Repair has left behind. The caller must hold r.mu.
func (r *repairer) removeRepairFiles() { _ = r.store.disk.RemoveAll(r.store.tablePath(repairName)) }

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
