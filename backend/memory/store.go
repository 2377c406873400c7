// Package memory is an in-memory implementation of the contract in package backend. It is the reference
// that other backends are compared with, and a test double for hosts. Nothing is durable.
package memory

import (
	"bytes"
	"context"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxIndex is the largest modify index: the contract promises 53 bits.
const maxIndex = 1<<53 - 1

// noIndex is the index that Watch reports for a key that never existed. No change has this index.
const noIndex = 1

// Store is an in-memory backend.Backend with all capabilities. Besides its callers' data it holds little:
// only the newest maxDeleted tombstones and the keys of the latest changes. Create one with New.
//
// Entries are never modified in place, so an entry that was read under mu may be copied later.
type Store struct {
	limits backend.Limits
	clock  Clock
	// id identifies the store in its cursors.
	id uint64

	mu     sync.RWMutex
	closed bool
	// done is closed by Close.
	done chan struct{}
	// index is the latest modify index assigned to any key. A single counter ensures that a key's index
	// does not reset when the key is deleted. It starts at noIndex.
	index   uint64
	entries map[string]*backend.Entry
	// keys are the keys of entries.
	keys keyset
	// deleted maps the most recently deleted keys to the index of their deletion, and deletedKeys holds the
	// same keys in order. forgotten is the highest index of any dropped tombstone.
	deleted     map[string]uint64
	deletedKeys keyset
	forgotten   uint64
	// expiries holds the alarms of the keys that have a lifetime.
	expiries map[string]*alarm
	log      changeLog

	sessions map[string]*session
	// delays holds the keys that are in a lock delay.
	delays map[string]*alarm
	// handles holds the locks that are held, by key.
	handles map[string]map[*lock]struct{}
	fences  map[string]uint64
	waiters waiters

	// alarms holds the pending callbacks of clock, and callbacks lets Close wait for those that are
	// running.
	alarms    map[*alarm]struct{}
	callbacks sync.WaitGroup
}

var (
	_ backend.Store     = (*Store)(nil)
	_ backend.Describer = (*Store)(nil)
)

// New returns an empty store that uses the machine's clock. Both limits must be positive.
// backend.DefaultLimits returns the limits of the ring.
func New(limits backend.Limits) *Store { return NewWithClock(limits, machineClock{}) }

// NewWithClock returns an empty store whose sessions and keys expire according to clock.
func NewWithClock(limits backend.Limits, clock Clock) *Store {
	return &Store{
		limits: limits, clock: clock, done: make(chan struct{}), index: noIndex,
		id: newStoreID(), log: changeLog{size: DefaultChangeLogSize},
		entries: map[string]*backend.Entry{}, deleted: map[string]uint64{}, expiries: map[string]*alarm{},
		sessions: map[string]*session{}, delays: map[string]*alarm{}, handles: map[string]map[*lock]struct{}{},
		fences: map[string]uint64{}, alarms: map[*alarm]struct{}{},
		waiters: waiters{keys: map[string]map[*waiter]struct{}{}, prefixes: map[*waiter]string{}},
	}
}

// Capabilities returns backend.KnownCapabilities.
func (s *Store) Capabilities() backend.Capability { return backend.KnownCapabilities }

// Get returns a copy of the entry for key, or nil. There is only one copy of the data, so even a stale read
// is linearizable.
func (s *Store) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	if err := s.checkKey(ctx, key); err != nil {
		return nil, err
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.checkOpen(key); err != nil {
		return nil, err
	}
	return s.entries[key].Clone(), nil
}

// Put stores a copy of value at key and returns the index of the change.
func (s *Store) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if err := s.limits.CheckPut(key, value, opts); err != nil {
		return 0, err
	}
	if err := backend.CheckContext(ctx, key); err != nil {
		return 0, err
	}
	value = bytes.Clone(value)

	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.checkWrite(key, opts.If, opts.Fence)
	if err != nil {
		return 0, err
	}
	if err := s.checkIndexes(key, 1); err != nil {
		return 0, err
	}
	return s.install(key, written(old, key, value, opts.Flags, opts.ExpiresAfter)), nil
}

// Delete removes key.
func (s *Store) Delete(ctx context.Context, key string, opts backend.DeleteOptions) error {
	if err := s.limits.CheckDelete(key, opts); err != nil {
		return err
	}
	if err := backend.CheckContext(ctx, key); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.checkWrite(key, opts.If, opts.Fence)
	if err != nil || old == nil {
		return err
	}
	return s.remove(key)
}

// Pop removes key and returns its entry, or nil.
func (s *Store) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	if err := s.checkKey(ctx, key); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old, err := s.checkWrite(key, backend.Condition{}, backend.Fence{})
	if err != nil || old == nil {
		return nil, err
	}
	if err := s.remove(key); err != nil {
		return nil, err
	}
	return old, nil
}

// PopItem pops the last key in byte order, the cheapest one to remove.
func (s *Store) PopItem(ctx context.Context) (*backend.Entry, error) {
	if err := backend.CheckContext(ctx, ""); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.checkOpen(""); err != nil {
		return nil, err
	}
	if len(s.keys) == 0 {
		return nil, nil
	}
	key := s.keys[len(s.keys)-1]
	old := s.entries[key]
	if err := s.remove(key); err != nil {
		return nil, err
	}
	return old, nil
}

// Limits returns the limits given to New.
func (s *Store) Limits() backend.Limits { return s.limits }

// Close drops the data, aborts pending calls and closes every Lost channel. Later calls fail with Closed,
// except for Close itself.
func (s *Store) Close() error {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		close(s.done)
		for _, held := range s.handles {
			for l := range held {
				close(l.lost)
			}
		}
		for a := range s.alarms {
			s.cancel(a)
		}
		s.entries, s.keys, s.deleted, s.deletedKeys, s.log.keys = nil, nil, nil, nil, nil
		s.sessions, s.handles, s.fences, s.expiries, s.delays = nil, nil, nil, nil, nil
	}
	s.mu.Unlock()
	s.callbacks.Wait()
	return nil
}

// checkWrite returns the current entry for key, which may be nil. It fails unless the store is open and the
// condition and fence allow a change. The caller holds mu for writing.
func (s *Store) checkWrite(key string, cond backend.Condition, fence backend.Fence) (*backend.Entry, error) {
	if err := s.checkOpen(key); err != nil {
		return nil, err
	}
	if err := s.checkFence(key, fence); err != nil {
		return nil, err
	}
	old := s.entries[key]
	if !cond.Holds(indexOf(old)) {
		want, _ := cond.Index()
		return nil, errIndexMismatch(key, indexOf(old), want)
	}
	return old, nil
}

func errIndexMismatch(key string, is, want uint64) error {
	err := backend.Errorf(backend.Conflict, key, "the modify index is %d and should be %d; read the key and try again", is, want)
	err.Index = is
	return err
}

// remove deletes an existing key. The caller holds mu for writing.
func (s *Store) remove(key string) error {
	if err := s.checkIndexes(key, 1); err != nil {
		return err
	}
	s.install(key, nil)
	return nil
}

// indexOf returns the modify index of e, or 0 if e is nil.
func indexOf(e *backend.Entry) uint64 {
	if e == nil {
		return 0
	}
	return e.ModifyIndex
}

// checkKey returns an error if the key is invalid or ctx has ended.
func (s *Store) checkKey(ctx context.Context, key string) error {
	if err := s.limits.CheckKey(key); err != nil {
		return err
	}
	return backend.CheckContext(ctx, key)
}

// checkOpen returns a Closed error after Close. The caller holds mu.
func (s *Store) checkOpen(key string) error {
	if s.closed {
		return backend.Errorf(backend.Closed, key, "the memory store was closed; open a new one")
	}
	return nil
}
