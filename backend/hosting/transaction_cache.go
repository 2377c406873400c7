package hosting

import (
	"sync"

	"github.com/chord-plugin/chord-plugin/backend"
)

// This file lets the active server's transactions reuse entries that it has read before. OpenBao has a cache
// of its own, but starts each transaction with an empty one.
//
// While the server holds its lock, no other server is active. So an entry stays current until this store
// writes its key, and reading it from the cache is as good as reading it from the storage. The change feed
// reports the exceptions: a write that bypasses the active server, and one that takes effect after it has
// failed with UnknownOutcome. Commits do not rely on any of this, because they validate cached entries in the
// storage.

const (
	// maxEntryCacheBytes bounds the cache. A key costs entryOverhead bytes besides its name and value.
	maxEntryCacheBytes = 32 << 20
	entryOverhead      = 256
	// maxCachedValue is the size of the largest value that is cached.
	maxCachedValue = 256 << 10
)

// Cached returns the entry for key, or nil for a missing key, if the store knows it without asking the
// storage. It can know it only at the active server of a host that has called FollowAsStandby, and not during
// an outage of the change feed.
//
// The entry reflects all of this store's writes. Any other write can go unnoticed until the change feed
// reports it, for at most five seconds. The caller must not modify the entry.
func (s *Store) Cached(key string) (e *backend.Entry, ok bool) {
	v, term := s.cacheTerm()
	if v == nil {
		return nil, false
	}
	e, since, ok := s.writes.cache.lookUp(term, key)
	if !ok || !v.unchangedSince(key, since) {
		return nil, false
	}
	return e, true
}

// beginFill announces a read of key. If the read succeeds, the caller passes its result to fill.
func (s *Store) beginFill(key string) (fill func(*backend.Entry)) {
	if v, term := s.cacheTerm(); v != nil && len(key) <= s.limits.MaxKeySize {
		since := s.clock.Load()
		if slot := s.writes.cache.reserve(term, key); slot != nil {
			return func(e *backend.Entry) { s.writes.cache.fill(key, slot, e, since) }
		}
	}
	return func(*backend.Entry) {}
}

// cacheTerm returns the invalidator that learns of other writers, and the fence of the lock that the host
// holds. If the cache must not be used, it returns nil.
func (s *Store) cacheTerm() (*invalidator, backend.Fence) {
	for _, v := range s.invalidators() {
		if !v.standby {
			continue
		}
		if term, active := s.writes.term(); active {
			return v, term
		}
		s.writes.cache.release()
	}
	return nil, backend.Fence{}
}

// unchangedSince reports whether the change feed is current, and has not named key since the store's clock had
// the given value. Scans do not count as a feed, because they miss keys that come and go.
func (v *invalidator) unchangedSince(key string, since uint64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.outdated == nil && lag(v.confirmed) < maxLag && v.named.last(key) <= since
}

// An entryCache holds entries that were read during one acquisition of the lock, and whose keys the store has
// not written since those reads began. The zero value is ready to use.
type entryCache struct {
	mu sync.Mutex
	// term is the fence of that acquisition.
	term  backend.Fence
	slots map[string]*cacheSlot
	size  int
	// writing counts the writes in progress for each key, and deletingTrees those whose keys are unknown.
	writing       map[string]int
	deletingTrees int
}

// A cacheSlot is the place of a key in the cache. It is created before the key is read and removed by a write,
// so a read that overlaps a write has no slot to fill.
type cacheSlot struct {
	filled bool
	// entry is nil for a missing key. since is the store's clock value when its read began.
	entry *backend.Entry
	since uint64
	size  int
}

func (c *entryCache) lookUp(term backend.Fence, key string) (e *backend.Entry, since uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	slot := c.slots[key]
	if c.term != term || slot == nil {
		return nil, 0, false
	}
	return slot.entry, slot.since, slot.filled
}

// reserve returns the slot of key, or nil if the key is being written.
func (c *entryCache) reserve(term backend.Fence, key string) *cacheSlot {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deletingTrees > 0 || c.writing[key] > 0 {
		return nil
	}
	if c.term != term || c.slots == nil {
		c.term, c.slots, c.size = term, map[string]*cacheSlot{}, 0
	}
	slot := c.slots[key]
	if slot == nil {
		slot = &cacheSlot{}
		c.slots[key] = slot
		c.resize(slot, len(key)+entryOverhead)
	}
	return slot
}

// fill stores a copy of e in a slot, unless the slot has been removed.
func (c *entryCache) fill(key string, slot *cacheSlot, e *backend.Entry, since uint64) {
	size := 0
	if e != nil {
		size = len(e.Value)
	}
	if size <= maxCachedValue {
		e = e.Clone()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.slots[key] != slot:
	case size > maxCachedValue:
		c.remove(key)
	default:
		slot.filled, slot.entry, slot.since = true, e, since
		c.resize(slot, len(key)+entryOverhead+size)
	}
}

// resize sets the size of a slot, and evicts arbitrary keys until the cache fits. The caller holds c.mu.
func (c *entryCache) resize(slot *cacheSlot, size int) {
	c.size += size - slot.size
	slot.size = size
	for key := range c.slots {
		if c.size <= maxEntryCacheBytes {
			return
		}
		c.remove(key)
	}
}

// remove removes the slot of key, if it has one. The caller holds c.mu.
func (c *entryCache) remove(key string) {
	if slot := c.slots[key]; slot != nil {
		c.size -= slot.size
		delete(c.slots, key)
	}
}

// release empties the cache.
func (c *entryCache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots, c.size = nil, 0
}

// beginWrite keeps the keys out of the cache until endWrite.
func (c *entryCache) beginWrite(keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.writing == nil {
		c.writing = map[string]int{}
	}
	for _, key := range keys {
		c.writing[key]++
		c.remove(key)
	}
}

func (c *entryCache) endWrite(keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		if c.writing[key]--; c.writing[key] == 0 {
			delete(c.writing, key)
		}
	}
}

// beginDeleteTree keeps all keys out of the cache until end is called.
func (c *entryCache) beginDeleteTree() (end func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deletingTrees++
	c.slots, c.size = nil, 0
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.deletingTrees--
	}
}
