package store

import (
	"context"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Cut is what the store held at one moment. It keeps the disk from being tidied up, so it is
// to be closed soon.
type Cut struct {
	store    *Store
	snapshot *pebble.Snapshot // nil once it is closed; by store.usable
}

var errCutOver = errors.New("what was held then is not kept any more")

// Cut keeps what the store holds now: all that Load could have returned before the call.
func (s *Store) Cut() (*Cut, error) {
	s.usable.Lock()
	defer s.usable.Unlock()
	if err := s.disk.err(); err != nil {
		return nil, fmt.Errorf("store: cut: %w", err)
	}
	if s.db == nil {
		return nil, ErrClosed
	}
	c := &Cut{store: s, snapshot: s.db.NewSnapshot()}
	if s.cuts == nil {
		s.cuts = map[*Cut]bool{}
	}
	s.cuts[c] = true
	return c, nil
}

// Skim is Store.Skim of what there was. Its Counter says nothing.
func (c *Cut) Skim(ctx context.Context, opts SkimOptions, f func(row *Row) error) (Skimmed, error) {
	return c.store.skim(ctx, c, opts, f)
}

// Close lets go of it. Closing twice is no error.
func (c *Cut) Close() {
	c.store.usable.Lock()
	defer c.store.usable.Unlock()
	c.close()
}

// close is Close with the lock held.
func (c *Cut) close() {
	if c.snapshot != nil {
		c.snapshot.Close() // it only fails where it was closed before
		c.snapshot = nil
	}
	delete(c.store.cuts, c)
}
