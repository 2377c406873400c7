package store

import (
	"errors"
	"fmt"
	"maps"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// fenceTable is the durable state of the member's fences.
type fenceTable struct {
	keep sync.Mutex // held by SaveFences throughout

	mu    sync.Mutex
	known register.Fences
}

func fenceKey(lock string) []byte { return append([]byte{tableFence}, lock...) }

// loadFences reads the table.
func (s *Store) loadFences() error {
	s.fences.known = register.Fences{}
	return s.forEachRow(tableFence, nil, func(key, value []byte) error {
		e, err := register.DecodeFenceEntry(value)
		if err == nil && e.Key != string(key) {
			err = errors.New("a fence is stored in the row of another lock")
		}
		if err == nil {
			s.fences.known.Learn(&e)
		}
		return err
	})
}

// Fences returns the fence table, sorted by lock.
func (s *Store) Fences() []register.FenceEntry {
	f := &s.fences
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.known.Entries()
}

// SaveFences merges entries into the fence table. They are durable when it returns nil. The table holds at
// most register.MaxFences locks.
func (s *Store) SaveFences(entries []register.FenceEntry) error {
	f := &s.fences
	f.keep.Lock()
	defer f.keep.Unlock()
	f.mu.Lock()
	before := f.known
	f.mu.Unlock()
	next := maps.Clone(before)
	changed := false
	for i := range entries {
		changed = next.Learn(&entries[i]) || changed
	}
	if !changed {
		return nil
	}
	if err := s.writeFences(before, next); err != nil {
		return fmt.Errorf("store: save fences: %w", err)
	}
	f.mu.Lock()
	f.known = next
	f.mu.Unlock()
	return nil
}

// writeFences writes the difference between two tables in one batch. A drop changes every row.
func (s *Store) writeFences(before, next register.Fences) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	batch := s.db.NewBatch()
	for lock := range before {
		if _, kept := next[lock]; !kept {
			if err := batch.Delete(fenceKey(lock), nil); err != nil {
				return err
			}
		}
	}
	for lock, e := range next {
		if was, ok := before[lock]; ok && was.Try == e.Try && was.Sealed == e.Sealed && was.Drop == e.Drop {
			continue
		}
		if err := batch.Set(fenceKey(lock), register.AppendFenceEntry(nil, &e), nil); err != nil {
			return err
		}
	}
	return s.apply(batch)
}
