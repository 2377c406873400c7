package store

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Cut is a point-in-time view of the store. It pins overwritten data on disk, so close it promptly.
//
// Opening or closing a cut never locks Store.dbMu for writing. That would wait for a running compaction and
// block all reads behind it.
type Cut struct {
	store *Store
	// reading is held for reading by Skim and for writing by Close. Acquire it before store.dbMu.
	reading sync.RWMutex
	// snapshot is nil once the cut is closed. To change it, hold either reading for writing and store.dbMu
	// for reading, or store.dbMu for writing.
	snapshot *pebble.Snapshot
	swaps    uint64 // Store.swaps when the cut was opened
}

var errCutClosed = errors.New("the cut is closed")

// Cut returns a view of the store's current contents, which includes everything that Load could have
// returned before the call.
func (s *Store) Cut() (*Cut, error) {
	if err := s.acquire(); err != nil {
		return nil, fmt.Errorf("store: cut: %w", err)
	}
	defer s.release()
	s.swapping.RLock()
	c := &Cut{store: s, snapshot: s.db.NewSnapshot(), swaps: s.swaps}
	s.swapping.RUnlock()
	s.cutsMu.Lock()
	defer s.cutsMu.Unlock()
	if s.cuts == nil {
		s.cuts = map[*Cut]bool{}
	}
	s.cuts[c] = true
	return c, nil
}

// Skim is like Store.Skim but reads the cut. The result's Counter is meaningless.
func (c *Cut) Skim(ctx context.Context, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	c.reading.RLock()
	defer c.reading.RUnlock()
	return c.store.skim(ctx, c, opts, f)
}

// Close releases the cut, once its running reads have ended. It may be called more than once.
func (c *Cut) Close() {
	c.reading.Lock()
	defer c.reading.Unlock()
	c.store.dbMu.RLock() // not acquire: a failed store must also close its cuts
	defer c.store.dbMu.RUnlock()
	c.store.cutsMu.Lock()
	defer c.store.cutsMu.Unlock()
	c.close()
}

// close is Close for a caller that holds store.cutsMu and may change snapshot.
func (c *Cut) close() {
	if c.snapshot != nil {
		c.snapshot.Close() // fails only if already closed
		c.snapshot = nil
	}
	delete(c.store.cuts, c)
}
