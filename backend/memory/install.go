package memory

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxDeleted is the number of tombstones that a store keeps for watchers.
const maxDeleted = 4096

// written returns the entry that results from a plain write over old, which may be nil. install assigns its
// indexes.
func written(old *backend.Entry, key string, value []byte, flags uint64, expiresAfter time.Duration) *backend.Entry {
	e := &backend.Entry{Key: key, Value: value, Flags: flags, ExpiresAfter: expiresAfter}
	if old != nil {
		e.CreateIndex, e.Session, e.LockIndex, e.LockToken = old.CreateIndex, old.Session, old.LockIndex, old.LockToken
	}
	return e
}

// checkIndexes returns an error unless n more indexes are available. The caller holds mu for writing.
func (s *Store) checkIndexes(key string, n int) error {
	if s.index+uint64(n) > maxIndex {
		return backend.Errorf(backend.Internal, key, "all %d indexes have been used; start with a new store", uint64(maxIndex))
	}
	return nil
}

// install stores e at key, or removes the existing key if e is nil, and returns the index of the change. It
// notifies a holder that lost the key before anyone can observe the change, logs the change, and wakes the
// key's watchers. The caller holds mu for writing and has called checkIndexes.
func (s *Store) install(key string, e *backend.Entry) uint64 {
	if e != nil && e.Session != "" && e.LockToken == 0 && s.fences[key] == s.index && s.index+1 < maxIndex {
		s.index++ // See supersede.
	}
	s.index++
	old := s.entries[key]
	if e == nil {
		delete(s.entries, key)
		s.keys = s.keys.without(key)
		s.addTombstone(key, s.index)
	} else {
		e.ModifyIndex = s.index
		if old == nil {
			e.CreateIndex = s.index
			s.keys = s.keys.with(key)
			delete(s.deleted, key)
			s.deletedKeys = s.deletedKeys.without(key)
		}
		if e.Session != "" && e.LockToken == 0 {
			e.LockToken = s.index
			s.supersede(key, s.index)
		}
		s.entries[key] = e
	}
	index := s.index
	s.scheduleExpiry(key, e)
	s.updateHolders(key, old, e)
	s.waiters.wake(key, s.log.add(key))
	return index
}

// scheduleExpiry resets the expiry of a key that was just changed.
func (s *Store) scheduleExpiry(key string, e *backend.Entry) {
	s.cancel(s.expiries[key])
	delete(s.expiries, key)
	if e == nil || e.ExpiresAfter == 0 {
		return
	}
	s.expiries[key] = s.after(e.ExpiresAfter, func() {
		if s.checkIndexes(key, 1) == nil {
			s.install(key, nil)
		}
	})
}

// updateHolders keeps the sessions' key sets and the lock handles in sync with a change of key from old to
// e.
func (s *Store) updateHolders(key string, old, e *backend.Entry) {
	var was, is backend.Entry
	if old != nil {
		was = *old
	}
	if e != nil {
		is = *e
	}
	if was.LockToken == is.LockToken {
		return
	}
	if holder := s.sessions[was.Session]; holder != nil {
		delete(holder.keys, key)
	}
	if holder := s.sessions[is.Session]; holder != nil {
		holder.keys[key] = struct{}{}
	}
	held := s.handles[key]
	delete(s.handles, key)
	for l := range held {
		close(l.lost)
		if l.own {
			s.endSession(l.session)
		}
	}
}

// addTombstone records that key was deleted at index. At maxDeleted tombstones, it first drops the older
// half.
func (s *Store) addTombstone(key string, index uint64) {
	if len(s.deleted) == maxDeleted {
		indexes := make([]uint64, 0, maxDeleted)
		for _, index := range s.deleted {
			indexes = append(indexes, index)
		}
		slices.Sort(indexes)
		s.forgotten = indexes[maxDeleted/2-1]
		kept := s.deletedKeys[:0]
		for _, key := range s.deletedKeys {
			if s.deleted[key] <= s.forgotten {
				delete(s.deleted, key)
			} else {
				kept = append(kept, key)
			}
		}
		clear(s.deletedKeys[len(kept):])
		s.deletedKeys = kept
	}
	s.deleted[key] = index
	s.deletedKeys = s.deletedKeys.with(key)
}

// keyset is a set of keys in byte order.
type keyset []string

func (k keyset) with(key string) keyset {
	if i, found := slices.BinarySearch(k, key); !found {
		k = slices.Insert(k, i, key)
	}
	return k
}

func (k keyset) without(key string) keyset {
	if i, found := slices.BinarySearch(k, key); found {
		k = slices.Delete(k, i, i+1)
	}
	return k
}

// from returns the keys of k that are not less than key.
func (k keyset) from(key string) keyset {
	i, _ := slices.BinarySearch(k, key)
	return k[i:]
}

// under yields the keys of k that begin with prefix.
func (k keyset) under(prefix string) func(yield func(string) bool) {
	return func(yield func(string) bool) {
		for _, key := range k.from(prefix) {
			if !strings.HasPrefix(key, prefix) || !yield(key) {
				return
			}
		}
	}
}
