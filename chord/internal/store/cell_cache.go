package store

import (
	"sync"

	"github.com/VictoriaMetrics/fastcache"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

const (
	// cellCacheBytes is the size of the cache, including keys. It is allocated on demand outside the Go
	// heap, so the garbage collector neither scans it nor counts it toward its heap target.
	cellCacheBytes = 32 << 20
	// maxCachedCell is the size in bytes of the largest cell that is cached.
	maxCachedCell = 4 << 10
	// cellCacheStripes is the number of lock stripes.
	cellCacheStripes = 16
)

// keyBytes holds a key for one call to the cache. It stays on the stack, whereas converting a string of more
// than 32 bytes allocates.
type keyBytes [256]byte

func (b *keyBytes) of(key string) []byte { return append(b[:0], key...) }

// cellCache caches recently written and recently read cells. A key's owner loads its cell at every step of
// a change, and each load would otherwise search all of Pebble's levels. Cells are stored encoded, and an
// empty entry records that the key has no cell.
//
// The committer updates the cache before it acknowledges a write. A cell read by Load is cached only if
// nothing was written to its stripe in the meantime.
type cellCache struct {
	cells   *fastcache.Cache
	stripes [cellCacheStripes]cacheStripe
}

type cacheStripe struct {
	mu     sync.Mutex
	writes uint64 // number of writes to this stripe
}

func (r *cellCache) init() { r.cells = fastcache.New(cellCacheBytes) }

// release frees the cache's memory for use by the next store that is opened.
func (r *cellCache) release() { r.cells.Reset() }

// clear empties the cache, and keeps the reads in progress from filling it.
func (r *cellCache) clear() {
	for i := range r.stripes {
		p := &r.stripes[i]
		p.mu.Lock()
		p.writes++
		p.mu.Unlock()
	}
	r.cells.Reset()
}

func (r *cellCache) stripe(key string) *cacheStripe {
	return &r.stripes[ShardOf(key, cellCacheStripes)]
}

// cachedCell looks up a key in the cache. known reports a cache hit, and exists reports whether the key has
// a cell, of which cell is a copy. An undecodable cell fails the store.
func (s *Store) cachedCell(key string) (cell register.Cell, exists, known bool, err error) {
	var k keyBytes
	b, known := s.cache.cells.HasGet(nil, k.of(key))
	if len(b) == 0 {
		return cell, false, known, nil
	}
	if cell, err = register.DecodeCell(b); err != nil {
		s.disk.fail(s.cellError("read", key, err))
		return register.Cell{}, false, true, s.disk.err()
	}
	return cell, true, true, nil
}

// version returns the write count of a key's stripe, to be passed to fill.
func (r *cellCache) version(key string) uint64 {
	p := r.stripe(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.writes
}

// fill caches a cell that was read after version returned writes, unless the stripe has been written since.
func (r *cellCache) fill(key string, cell []byte, writes uint64) {
	p := r.stripe(key)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writes == writes && len(cell) <= maxCachedCell {
		var k keyBytes
		r.cells.Set(k.of(key), cell)
	}
}

// versions returns the write count of every stripe.
func (r *cellCache) versions() (writes [cellCacheStripes]uint64) {
	for i := range r.stripes {
		p := &r.stripes[i]
		p.mu.Lock()
		writes[i] = p.writes
		p.mu.Unlock()
	}
	return writes
}

// update caches the cells of a written batch. It encodes them in scratch, which it returns.
func (r *cellCache) update(batch []request, scratch []byte) []byte {
	var k keyBytes
	for i := range batch {
		for j := range batch[i].writes {
			w := &batch[i].writes[j]
			if w.Mark != nil {
				continue
			}
			p := r.stripe(w.Key)
			p.mu.Lock()
			p.writes++
			kept := w.Cell.Value.Size() <= maxCachedCell
			if scratch = scratch[:0]; kept && !w.Drop {
				scratch = register.AppendCell(scratch, &w.Cell)
			}
			if kept && len(scratch) <= maxCachedCell {
				r.cells.Set(k.of(w.Key), scratch)
			} else {
				r.cells.Del(k.of(w.Key))
			}
			p.mu.Unlock()
		}
	}
	return scratch
}
