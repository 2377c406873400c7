package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Stats is what a store holds.
type Stats struct {
	// Cells is an estimate of the cells, tombstones and internal keys included.
	// It is the number of entries in Pebble's tables, less two for each deletion,
	// and the cells that were written since the last flush began, without the rows of
	// the index of what was written with fences. A key that was
	// written again counts again until a flush or a compaction has merged the two,
	// so it is rather too high.
	Cells uint64
	// DiskBytes is the disk space that the data directory occupies, as du counts it: tables,
	// preallocated logs and the reserve.
	DiskBytes uint64
}

// Stats counts. It reads the properties of each table, so it is not for a hot
// path. It fails as Load does.
func (s *Store) Stats() (Stats, error) {
	if err := s.use(); err != nil {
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
		s.disk.fail(fmt.Errorf("read the properties of the tables: %w", err))
		return Stats{}, fmt.Errorf("store: stats: %w", s.disk.err())
	}
	for _, tables := range levels {
		for _, t := range tables {
			if p := t.Properties; p.NumEntries > 2*p.NumDeletions {
				st.Cells += p.NumEntries - 2*p.NumDeletions
			}
		}
	}
	st.Cells -= min(st.Cells, s.fencedRows())
	return st, nil
}
