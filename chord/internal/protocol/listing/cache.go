package listing

import (
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// Cache caches the members' answers to a listing. The next listing with the same query starts from those
// answers, and asks the members only for the changes since.
type Cache struct {
	l *listing
	// until is the expiry time. A new listing includes the members that have returned meanwhile.
	until time.Duration
	// Size is the approximate memory usage in bytes.
	Size int
}

const (
	// cacheTTL is how long answers are cached.
	cacheTTL = time.Minute
	// MaxCacheBytes limits the cached size of one listing, in bytes.
	MaxCacheBytes = 4 << 20
	// cellSize and plainSize are the approximate sizes of a full and of a plain cell, without key and data.
	cellSize, plainSize = 400, 100
)

// ListCached is like List, for a query that is repeated. kept is the cache that the previous call returned, or
// nil, and must not be used concurrently. next is nil if the answers are too large to cache, or if a new
// listing is likely to be faster. The values in the result belong to the cache.
func ListCached(open RingFunc, c *txn.Coordinator, q Query, kept *Cache) (res *backend.ListResult, next *Cache, err error) {
	if kept != nil {
		r, err := open(0)
		if err != nil {
			return nil, nil, err
		}
		if kept.valid(r) {
			res, err := kept.l.resume(r)
			if err == nil {
				return res, kept.measured(), nil
			}
			if !errors.Is(err, errUnsettled) && !errors.Is(err, ErrTooFewMembers) {
				return nil, nil, err
			}
		}
	}
	err = retry(open, c, q, func(l *listing) (err error) {
		// After a write, cached answers need two round trips: one to fetch the change, and one to confirm it.
		if res, err = l.list(); err == nil && (l.instant == nil || !l.instant.distant) {
			next = (&Cache{l: l, until: l.Now() + cacheTTL}).measured()
		}
		return err
	})
	return res, next, err
}

// valid reports whether the cached answers can be used in the current ring.
func (k *Cache) valid(r Ring) bool {
	if r.Now() > k.until || r.Placement().Configuration().Epoch != k.l.epoch() {
		return false
	}
	for m := range k.l.answers {
		if !r.Usable(m) {
			return false
		}
	}
	return true
}

// measured drops what the next listing does not need, computes k.Size and returns k, or nil if it is too large.
func (k *Cache) measured() *Cache {
	k.l.forgetTombstones()
	k.Size = 0
	add := func(key string, c heldCell) {
		if k.Size += plainSize + len(key); c.cell != nil {
			k.Size += cellSize - plainSize + c.cell.Value.Size()
		}
	}
	for _, a := range k.l.answers {
		for key, c := range a.cells {
			add(key, c)
		}
	}
	for s := range k.l.agreed.all {
		if s.inSync {
			add(s.key, s.cell)
		}
	}
	if k.Size > MaxCacheBytes {
		return nil
	}
	return k
}

// resume repeats the listing, starting from the cached answers.
func (l *listing) resume(r Ring) (*backend.ListResult, error) {
	l.Ring, l.retried, l.width = r, false, width{}
	l.states, l.orphans, l.unsettled = nil, nil, map[string]int{}
	moves, err := l.refresh()
	if err != nil {
		return nil, err
	}
	if len(moves)+len(l.disputed) == 0 || !holds(ruleCacheUnchanged) {
		l.instant = &instant{} // just before the request for changes
	}
	l.resumed = true
	return l.list()
}
