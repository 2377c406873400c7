package store

import (
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Stats describes the contents of a store.
type Stats struct {
	// Cells estimates the number of cells, including tombstones and internal keys. It is the number of
	// entries in Pebble's tables other than those of the log and the heads, minus two per deletion, plus the cells
	// written since the last flush began, minus the rows of the fenced index. An overwritten key counts
	// again until a flush or compaction merges the versions, so the estimate tends to be high.
	Cells uint64
	// DiskBytes is the disk space that the data directory occupies, as du counts it: tables,
	// preallocated logs and the reserve.
	DiskBytes uint64
}

// Stats returns the store's statistics. It reads the properties of every table, so do not call it on a hot
// path. It fails in the same way as Load.
func (s *Store) Stats() (Stats, error) {
	if err := s.acquire(); err != nil {
		return Stats{}, fmt.Errorf("store: stats: %w", err)
	}
	defer s.release()
	size, err := allocatedUnder(s.dir.fs, s.dir.path)
	if err != nil {
		return Stats{}, fmt.Errorf("store: stats: %w", err)
	}
	st := Stats{Cells: s.unflushed.Load(), DiskBytes: size}
	levels, err := s.db.SSTables(pebble.WithProperties())
	if err != nil {
		return Stats{}, fmt.Errorf("store: stats: %w", s.readError(fmt.Errorf("read the properties of the tables: %w", err)))
	}
	for _, tables := range levels {
		for _, t := range tables {
			rows := tableFromInfo(t).span
			vital := slices.ContainsFunc(vitalRows, func(v span) bool { return rows.clip(v) == rows })
			if p := t.Properties; p.NumEntries > 2*p.NumDeletions && !isLogKey(t.Smallest.UserKey) && rows.clip(headRows) != rows && !vital {
				st.Cells += p.NumEntries - 2*p.NumDeletions
			}
		}
	}
	st.Cells -= min(st.Cells, s.fenced.rows())
	return st, nil
}

// DataBytes returns the size of all tables but those of the change log, or 0 if the store has failed. It reads no
// table, so it also works if some are damaged.
func (s *Store) DataBytes() (size uint64) {
	if s.acquire() != nil {
		return 0
	}
	defer s.release()
	tables, err := s.tables()
	if err != nil {
		return 0
	}
	for _, t := range tables {
		if !t.overlaps(logRows) {
			size += t.size
		}
	}
	return size
}
