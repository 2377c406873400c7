package invalidation

import (
	"container/list"
	"hash/maphash"
	"iter"
	"maps"
	"slices"
	"strings"
)

const (
	// MaxCachedBytes bounds the names of the keys that a host may hold in its caches. It fits the 131,072
	// entries of OpenBao's default cache, with names of 128 bytes.
	MaxCachedBytes = 32 << 20
	// CachedOverhead is what such a key costs besides its bytes.
	CachedOverhead = 128
	// namingSlots is the size of the table of namings.
	namingSlots = 1 << 14
)

// A keySet is a set of keys, ordered by when they were last added. Pinned keys are not evicted and do not
// count towards size.
type keySet struct {
	// byKey has a nil element for a pinned key.
	byKey map[string]*list.Element
	order *list.List
	size  int
}

func newKeySet() keySet { return keySet{byKey: map[string]*list.Element{}, order: list.New()} }

func (s *keySet) add(key string, pinned bool) {
	if e := s.byKey[key]; e != nil && !pinned {
		s.order.MoveToBack(e)
		return
	}
	s.remove(key)
	key = strings.Clone(key) // It may be part of a large message.
	s.byKey[key] = nil
	if !pinned {
		s.byKey[key] = s.order.PushBack(key)
		s.size += len(key) + CachedOverhead
	}
}

func (s *keySet) has(key string) bool {
	_, ok := s.byKey[key]
	return ok
}

func (s *keySet) remove(key string) {
	if e := s.byKey[key]; e != nil {
		s.order.Remove(e)
		s.size -= len(key) + CachedOverhead
	}
	delete(s.byKey, key)
}

// evict removes and returns the oldest key that is not pinned. There must be one.
func (s *keySet) evict() string {
	key := s.order.Front().Value.(string)
	s.remove(key)
	return key
}

// evictable iterates over the keys that are not pinned.
func (s *keySet) evictable() iter.Seq[string] {
	return func(yield func(string) bool) {
		for e := s.order.Front(); e != nil; e = e.Next() {
			if !yield(e.Value.(string)) {
				return
			}
		}
	}
}

func (s *keySet) all() []string { return slices.Collect(maps.Keys(s.byKey)) }

// namings records the observer's clock value at which each key was last named, in constant memory. Keys share
// slots, so the answer may be too recent. That only costs a needless invalidation.
type namings struct {
	seed  maphash.Seed
	slots []uint64
	// floor is when all keys were last named at once.
	floor uint64
}

func newNamings() namings {
	return namings{seed: maphash.MakeSeed(), slots: make([]uint64, namingSlots)}
}

func (n *namings) slot(key string) *uint64 { return &n.slots[maphash.String(n.seed, key)%namingSlots] }

func (n *namings) record(key string, now uint64) { *n.slot(key) = now }

func (n *namings) recordAll(now uint64) { n.floor = now }

func (n *namings) last(key string) uint64 { return max(*n.slot(key), n.floor) }
