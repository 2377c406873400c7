package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// A damaged table stays in place until Repair replaces it. A read that depends on a damaged block fails,
// so no read is ever wrong, whether or not the damage is known. Nothing in this file is durable.

const (
	// damagePoll is how often the store checks on damage that it knows of.
	damagePoll = time.Second
	// recheckInterval is how often it examines a damaged table again, whose blocks may have become readable.
	recheckInterval = 15 * time.Second
)

// Hole is a range of keys in which cells may be lost. After and UpTo are as in SkimOptions.
type Hole struct{ After, UpTo string }

// Damage is a group of damaged tables that overlap, and must be replaced together.
type Damage struct {
	// Files names the tables.
	Files []string
	// Holes is empty if no cell is lost.
	Holes []Hole
	// Serial is higher for damage that was found later.
	Serial uint64
	// AnySize lifts Repair's limit on the size of the overlapping tables. The caller sets it if the member could not
	// start over instead.
	AnySize bool

	span
	tables []table
	lost   []span // the tables' holes, with their unreadable borders
}

// damageList locates the damage in a store, and holds the tables that are known or suspected to be damaged.
type damageList struct {
	store   *Store
	present atomic.Bool // set if there are any
	wake    chan struct{}
	changed chan struct{}

	mu       sync.Mutex
	suspects map[string]error // files in which Pebble has met damage, with its error
	tables   map[uint64]table
	serial   uint64 // rises whenever damage is met outside the known tables, and whenever those change

	abandoned   error       // why the damage cannot be repaired in place, or nil
	dispensable func() bool // see DeferAbandon
}

func (l *damageList) init(s *Store) {
	l.store = s
	l.wake, l.changed = make(chan struct{}, 1), make(chan struct{}, 1)
	l.suspects, l.tables = map[string]error{}, map[uint64]table{}
}

// hasLost reports whether a table that is known to be damaged may have lost some of the rows.
func (l *damageList) hasLost(rows span) bool {
	if !l.store.Damaged() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, t := range l.tables {
		if t.loses(rows) {
			return true
		}
	}
	return false
}

func notify(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Damaged reports whether the store knows of a damaged table.
func (s *Store) Damaged() bool { return s.damage.present.Load() }

// DamageFound receives a value after damage has been added to the result of Damage. It serves one receiver.
func (s *Store) DamageFound() <-chan struct{} { return s.damage.changed }

// Damage returns the damage that has been located, in key order.
func (s *Store) Damage() (all []Damage) {
	s.damage.mu.Lock()
	tables := slices.SortedFunc(maps.Values(s.damage.tables), func(a, b table) int { return strings.Compare(a.start, b.start) })
	s.damage.mu.Unlock()
	for _, t := range tables {
		if len(all) == 0 || !all[len(all)-1].overlaps(t.span) {
			all = append(all, Damage{span: t.span})
		}
		d := &all[len(all)-1]
		d.end, d.Serial = max(d.end, t.end), max(d.Serial, t.serial)
		d.Files, d.tables = append(d.Files, t.file), append(d.tables, t)
		for _, h := range t.holes {
			h = s.damage.withBorder(h)
			if d.lost = append(d.lost, h); h.overlaps(cellRows) {
				d.Holes = append(d.Holes, h.clip(cellRows).hole())
			}
		}
	}
	return all
}

// withBorder extends a hole by the row at which the previous block ends, if that is unreadable too: a read of a
// deleted row steps on into the hole. A readable row stays outside, because another owner may have lost it.
func (l *damageList) withBorder(h span) span {
	border, ok := strings.CutSuffix(h.start, "\x00")
	if !ok || border == "" || l.store.acquire() != nil {
		return h
	}
	defer l.store.release()
	if _, _, err := l.store.currentRow([]byte(border)); err != nil {
		h.start = border
	}
	return h
}

// loses reports whether rows in any of the spans may be lost.
func (d *Damage) loses(spans ...span) bool {
	return slices.ContainsFunc(d.tables, func(t table) bool { return t.loses(spans...) })
}

// readError returns the error for a read that ended with err, which may be nil. A damaged table affects only
// that read. Any other error fails the store.
func (s *Store) readError(err error) error {
	switch {
	case err == nil, s.disk.frozen():
	case errors.Is(err, register.ErrUnreadable):
		return err
	case pebble.IsCorruptionError(err):
		s.damage.suspect(pebble.ExtractDataCorruptionInfo(err))
		return register.ErrUnreadable
	default:
		s.disk.fail(err)
	}
	return s.disk.err()
}

// unlessUnreadable drops the error of a read that the caller can do without.
func unlessUnreadable(err error) error {
	if errors.Is(err, register.ErrUnreadable) {
		return nil
	}
	return err
}

// suspect has the damage located that Pebble has met. info is nil if Pebble did not name the table.
func (l *damageList) suspect(info *pebble.DataCorruptionInfo) {
	if info == nil {
		if !l.store.Damaged() {
			l.store.Scrub()
		}
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	file := l.store.dir.fs.PathBase(info.Path)
	for _, t := range l.tables {
		if t.file == file && t.fault != nil {
			return // it is examined again anyway
		}
	}
	l.suspects[file] = info.Details
	l.serial++
	if !l.present.Swap(true) {
		notify(l.wake)
	}
}

// watchDamage runs until the store is closed or has failed.
func (l *damageList) watchDamage() {
	defer l.store.wg.Done()
	var poll <-chan time.Time
	var failing bool
	for {
		select {
		case <-l.wake:
		case <-poll:
		case <-l.store.running.Done():
			return
		}
		if l.store.acquire() != nil {
			return
		}
		err := l.locateDamage()
		if err != nil && !failing && l.store.running.Err() == nil {
			l.store.log.Warn("could not examine a table after a failed read; will retry. Check the disk", "error", err)
		}
		failing = err != nil
		if poll = nil; l.store.endPauseIfDue() || l.store.Damaged() {
			poll = time.After(damagePoll)
		}
		l.store.release()
		l.failIfDispensable()
	}
}

// locateDamage examines the suspects, and the damaged tables that are due. The caller must hold dbMu.
func (l *damageList) locateDamage() error {
	if err := l.forgetReplaced(); err != nil {
		return err
	}
	l.mu.Lock()
	suspects, known := maps.Clone(l.suspects), maps.Clone(l.tables)
	l.mu.Unlock()
	tables, err := l.store.tables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		cause, suspected := suspects[t.file]
		was, damaged := known[t.number]
		if !suspected && (!damaged || time.Since(was.examined) < recheckInterval) {
			continue
		}
		err := l.store.examine(&t, examination{patience: badSectorTime})
		if err == errTableGone {
			continue
		}
		if err != nil {
			return fmt.Errorf("%s: %w", t.file, err)
		}
		// A table that has returned wrong data is rewritten even if it is intact now. A passing EIO leaves no trace.
		if t.fault != nil || damaged || !errors.Is(cause, syscall.EIO) {
			l.recordDamage(t)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for file := range suspects {
		delete(l.suspects, file)
	}
	l.publishDamage()
	return nil
}

// forgetReplaced forgets the damaged tables that are no longer in use. The caller must hold dbMu.
func (l *damageList) forgetReplaced() error {
	l.mu.Lock()
	gone := maps.Clone(l.tables)
	l.mu.Unlock()
	tables, err := l.store.tables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		delete(gone, t.number)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, t := range gone {
		delete(l.tables, number)
		delete(l.suspects, t.file)
	}
	l.publishDamage()
	return nil
}

// recordDamage records the result of examining a damaged table.
func (l *damageList) recordDamage(t table) {
	l.mu.Lock()
	defer l.mu.Unlock()
	t.examined = time.Now()
	if was, known := l.tables[t.number]; known && was.sameDamage(t) {
		was.examined = t.examined
		l.tables[t.number] = was
		return
	}
	if t.fault != nil {
		l.store.log.Warn("a table is damaged; this member abstains for the keys that it cannot read, and will copy them from the others. Check the disk", "file", t.file, "error", t.fault)
	} else {
		l.store.log.Warn("a table was damaged and is intact now; this member will rewrite it. Check the disk", "file", t.file)
	}
	l.serial++
	t.serial = l.serial
	l.tables[t.number] = t
	if t.fault == nil {
		l.abandoned = nil // the next repair finds out whether that still holds
	}
	if err := t.checkVital(); err != nil {
		l.abandoned = err
	}
	l.publishDamage()
	notify(l.wake)
	notify(l.changed)
}

// publishDamage updates what is read without a lock. The caller must hold l.mu.
func (l *damageList) publishDamage() {
	bad := map[blockEnd]bool{}
	for _, t := range l.tables {
		for _, end := range t.badEnds {
			bad[blockEnd{l.store.tablePath(t.file), end}] = true
		}
	}
	l.store.disk.badBlocks.Store(&bad)
	if len(bad) == 0 {
		l.abandoned = nil
	}
	l.present.Store(len(l.suspects)+len(l.tables) > 0)
}
