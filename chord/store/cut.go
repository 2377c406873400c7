package store

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Cut is what the store held at one moment. It keeps overwritten data on the disk, so close it soon.
//
// Opening and closing a cut never takes Store.usable for writing: that would wait for a running
// compaction, and all reads would wait behind it.
type Cut struct {
	store *Store
	// reading is held for reading by Skim and for writing by Close. Take it before store.usable.
	reading sync.RWMutex
	// snapshot is nil once the cut is closed. Changing it takes either reading for writing and
	// store.usable for reading, or store.usable for writing.
	snapshot *pebble.Snapshot
}

var errCutOver = errors.New("the cut is closed")

// Cut keeps what the store holds now: all that Load could have returned before the call.
func (s *Store) Cut() (*Cut, error) {
	if err := s.use(); err != nil {
		return nil, fmt.Errorf("store: cut: %w", err)
	}
	defer s.release()
	c := &Cut{store: s, snapshot: s.db.NewSnapshot()}
	s.cutsMu.Lock()
	defer s.cutsMu.Unlock()
	if s.cuts == nil {
		s.cuts = map[*Cut]bool{}
	}
	s.cuts[c] = true
	return c, nil
}

// Skim is Store.Skim of what there was. Its Counter says nothing.
func (c *Cut) Skim(ctx context.Context, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	c.reading.RLock()
	defer c.reading.RUnlock()
	return c.store.skim(ctx, c, opts, f)
}

// Close releases the cut, once its running reads have ended. It may be called more than once.
func (c *Cut) Close() {
	c.reading.Lock()
	defer c.reading.Unlock()
	c.store.usable.RLock() // not use: a failed store has cuts to close too
	defer c.store.usable.RUnlock()
	c.store.cutsMu.Lock()
	defer c.store.cutsMu.Unlock()
	c.close()
}

// close is Close for a caller that holds store.cutsMu and may change snapshot.
func (c *Cut) close() {
	if c.snapshot != nil {
		c.snapshot.Close() // it only fails where it was closed before
		c.snapshot = nil
	}
	delete(c.store.cuts, c)
}
