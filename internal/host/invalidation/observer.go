// Package invalidation tells a host which keys to drop from its caches. It serves only the deprecated standby reads and
// Follow methods of package hosting, which documents and tests their behavior.
package invalidation

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A GetFunc reads a key.
type GetFunc func(ctx context.Context, key string) (*backend.Entry, error)

// Store is what an Observer needs of a hosting.Store. Its reads go to the storage, and are not observed.
type Store struct {
	Get     GetFunc
	List    func(context.Context, backend.ListQuery) (*backend.ListResult, error)
	Changes func(context.Context, backend.ChangesQuery) (*backend.ChangesResult, error)
	Watch   func(ctx context.Context, after uint64) (uint64, error)
	// IsActive reports whether the host holds its lock.
	IsActive func() bool
	// Context ends when the store is closed, which then waits for the goroutines of Go.
	Context     context.Context
	Go          func(func(context.Context))
	WithTimeout func(context.Context) (context.Context, context.CancelFunc)
	Log         hclog.Logger
}

// Host has the fields of hosting.StandbyOptions.
type Host struct {
	Changed, Unverified             func(keys ...string)
	Reloads, OnlyCached, Authorizes func(key string) bool
}

// An Observer passes on what a host reads, and what the mirror reports, to an invalidator for each call of Follow or
// FollowAsStandby. A nil Observer ignores both.
type Observer struct {
	store *Store
	// clock advances whenever keys are named.
	clock atomic.Uint64
	// all is replaced under mu, never modified.
	mu  sync.Mutex
	all atomic.Pointer[[]*invalidator]
}

// New returns an Observer that follows nothing yet.
func New(s *Store) *Observer { return &Observer{store: s} }

// add starts an invalidator, which runs until the store is closed.
func (o *Observer) add(host Host, standby bool) *invalidator {
	v := newInvalidator(o, host, standby)
	o.mu.Lock()
	all := append([]*invalidator{v}, o.invalidators()...)
	o.all.Store(&all)
	o.mu.Unlock()
	o.store.Go(v.run)
	return v
}

func (o *Observer) invalidators() []*invalidator {
	if o == nil || o.all.Load() == nil {
		return nil
	}
	return *o.all.Load()
}
