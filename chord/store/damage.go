package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// A damaged table stays in place until Repair replaces it. A read that depends on a damaged block fails its
// checksum, so no read is ever wrong, whether or not the damage is known. Nothing in this file is durable.

const (
	// damagePoll is how often the store checks on damage that it knows of.
	damagePoll = time.Second
	// damagedL0 is the number of L0 sublevels at which a damaged store gives up. A damaged table cannot be
	// compacted, and once writes stall it cannot be replaced either.
	damagedL0 = stopWritesL0 - 4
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

	span
	tables []table
	lost   []span // the tables' holes, with their unreadable borders
}

// damageList holds the tables that are known or suspected to be damaged.
type damageList struct {
	present atomic.Bool // set if there are any
	wake    chan struct{}
	changed chan struct{}

	mu       sync.Mutex
	suspects map[string]bool // files in which Pebble has met damage
	tables   map[uint64]table
	serial   uint64
}

func (l *damageList) init() {
	l.wake, l.changed = make(chan struct{}, 1), make(chan struct{}, 1)
	l.suspects, l.tables = map[string]bool{}, map[uint64]table{}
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
			h = s.withBorder(h)
			if d.lost = append(d.lost, h); h.overlaps(cellRows) {
				d.Holes = append(d.Holes, h.clip(cellRows).hole())
			}
		}
	}
	return all
}

// withBorder extends a hole by the row at which the previous block ends, if that is unreadable too: a read of a
// deleted row steps on into the hole. A readable row stays outside, because another owner may have lost it.
func (s *Store) withBorder(h span) span {
	border, ok := strings.CutSuffix(h.start, "\x00")
	if !ok || border == "" || s.acquire() != nil {
		return h
	}
	defer s.release()
	if _, _, err := s.currentRow([]byte(border)); err != nil {
		h.start = border
	}
	return h
}

// loses reports whether rows in any of the spans may be lost.
func (d *Damage) loses(spans ...span) bool {
	return slices.ContainsFunc(d.tables, func(t table) bool { return t.loses(spans...) })
}

// Abandon fails the store with ErrDamaged, because its damage cannot be repaired in place. It returns the failure.
func (s *Store) Abandon(reason string) error {
	s.disk.fail(fmt.Errorf("%w: %s", ErrDamaged, reason))
	return s.disk.err()
}

// readError returns the error for a read that ended with err, which may be nil. A damaged table affects only
// that read. Any other error fails the store.
func (s *Store) readError(err error) error {
	switch {
	case err == nil, s.disk.frozen():
	case errors.Is(err, register.ErrUnreadable):
		return err
	case pebble.IsCorruptionError(err):
		s.suspect(pebble.ExtractDataCorruptionInfo(err))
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
func (s *Store) suspect(info *pebble.DataCorruptionInfo) {
	if info == nil {
		if !s.Damaged() {
			s.Scrub()
		}
		return
	}
	l := &s.damage
	l.mu.Lock()
	defer l.mu.Unlock()
	l.suspects[s.dir.fs.PathBase(info.Path)] = true
	if !l.present.Swap(true) {
		notify(l.wake)
	}
}

// watchDamage runs until the store is closed or has failed.
func (s *Store) watchDamage() {
	defer s.wg.Done()
	var poll <-chan time.Time
	for {
		select {
		case <-s.damage.wake:
		case <-poll:
		case <-s.running.Done():
			return
		}
		if s.acquire() != nil {
			return
		}
		if err := s.locateDamage(); err != nil && s.running.Err() == nil {
			s.log.Warn("could not examine a damaged table; will retry", "error", err)
		}
		if s.Damaged() && s.db.Metrics().Levels[0].Sublevels >= damagedL0 {
			_ = s.Abandon("a damaged table has blocked compactions for too long")
		}
		if poll = nil; s.pause.endIfDue() || s.Damaged() {
			poll = time.After(damagePoll)
		}
		s.release()
	}
}

// locateDamage examines the suspects, and forgets the tables that are gone. The caller must hold dbMu.
func (s *Store) locateDamage() error {
	l := &s.damage
	l.mu.Lock()
	suspects, gone := maps.Clone(l.suspects), maps.Clone(l.tables)
	l.mu.Unlock()
	tables, err := s.tables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		if _, known := gone[t.number]; !known && suspects[t.file] {
			if err := s.examine(&t, nil, nil); err != nil {
				return err
			}
			s.recordDamage(t) // even if it is intact now: a table that has failed once is rewritten
		}
		delete(gone, t.number)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.suspects, func(file string, _ bool) bool { return suspects[file] })
	for number := range gone {
		delete(l.tables, number)
	}
	s.publishDamage()
	return nil
}

// recordDamage records the result of examining a damaged table.
func (s *Store) recordDamage(t table) {
	if t.loses(vitalRows...) {
		_ = s.Abandon(fmt.Sprintf("%s has lost rows that no other member has, such as promises: %v", t.file, t.fault))
		return
	}
	l := &s.damage
	l.mu.Lock()
	defer l.mu.Unlock()
	if was, known := l.tables[t.number]; known && slices.Equal(was.holes, t.holes) {
		return
	}
	s.log.Warn("a table is damaged; this member abstains for the keys that it cannot read, and will copy them from the others. Check the disk", "file", t.file, "error", t.fault)
	l.serial++
	t.serial = l.serial
	l.tables[t.number] = t
	s.publishDamage()
	notify(l.wake)
	notify(l.changed)
}

// publishDamage updates what is read without a lock. The caller must hold s.damage.mu.
func (s *Store) publishDamage() {
	bad := map[blockEnd]bool{}
	for _, t := range s.damage.tables {
		for _, end := range t.badEnds {
			bad[blockEnd{s.tablePath(t.file), end}] = true
		}
	}
	s.disk.badBlocks.Store(&bad)
	s.damage.present.Store(len(s.damage.suspects)+len(s.damage.tables) > 0)
}

// blockEnd identifies a block by its file and the offset at which it ends.
type blockEnd struct {
	path string
	end  int64
}

// isBad reports whether a block is known to be damaged. Such a block is not read again, because Pebble
// spends many milliseconds on diagnosing each checksum mismatch.
func (d *disk) isBad(b blockEnd) bool {
	bad := d.badBlocks.Load()
	return bad != nil && (*bad)[b]
}
