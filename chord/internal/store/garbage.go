package store

import (
	"slices"
	"strings"
	"sync"
)

// Pebble schedules compactions by the size of what is written. A small tombstone that hides a
// large value therefore never causes one. So the committer records where it leaves garbage, and
// the compactor compacts those places.

const (
	// garbageQuantum is the minimum garbage in one sample. Smaller amounts are added up and attributed to
	// the key that completes the sum.
	garbageQuantum = 32 << 10
	// maxGarbageSamples bounds the number of samples. At the bound, neighbors are merged.
	maxGarbageSamples = 4096
	// largeCell is the cell size at which a write is enough to make Pebble compact on its own.
	largeCell = 256 << 10
)

// garbage estimates how many bytes compactions would free, by key. It is lost at a restart.
type garbage struct {
	mu      sync.Mutex
	samples []garbageSample

	// Only the committer uses these.
	pending   []garbageSample // from the in-flight batch
	carry     uint64          // less than garbageQuantum
	row, cell []byte          // buffers
}

type garbageSample struct {
	row   string // the key in Pebble
	bytes uint64
}

// add records garbage from the in-flight batch.
func (g *garbage) add(row []byte, bytes uint64) {
	if g.carry += bytes; g.carry >= garbageQuantum {
		g.pending = append(g.pending, garbageSample{string(row), g.carry})
		g.carry = 0
	}
}

// publish makes a batch's garbage visible to the compactor. A compaction can free it only after the batch
// is applied.
func (g *garbage) publish() {
	if len(g.pending) == 0 {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, sample := range g.pending {
		if len(g.samples) == maxGarbageSamples {
			g.halve()
		}
		g.samples = append(g.samples, sample)
	}
	g.pending = g.pending[:0]
}

// halve merges each pair of neighbors into the larger of the two.
func (g *garbage) halve() {
	slices.SortFunc(g.samples, func(a, b garbageSample) int { return strings.Compare(a.row, b.row) })
	half := len(g.samples) / 2
	for i := range half {
		a, b := g.samples[2*i], g.samples[2*i+1]
		if a.bytes < b.bytes {
			a.row = b.row
		}
		g.samples[i] = garbageSample{a.row, a.bytes + b.bytes}
	}
	g.samples = slices.Delete(g.samples, half, len(g.samples))
}

// list returns a copy of the samples.
func (g *garbage) list() []garbageSample {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.samples)
}

// clear drops the samples of a range that is about to be compacted.
func (g *garbage) clear(r keyRange) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.samples = slices.DeleteFunc(g.samples, func(s garbageSample) bool { return r.start <= s.row && s.row < r.end })
}

// recordGarbage records the garbage that a new row of newSize bytes leaves and that Pebble would not
// collect in time. With space to spare, that is the amount by which the row shrinks. With little
// space, it is the whole old row. Only the committer calls it, before it applies the batch.
func (c *compactor) recordGarbage(key string, newSize int) error {
	if c.store.Space().low() {
		newSize = 0
	} else if newSize >= largeCell {
		return nil // this saves a lookup for each large put
	}
	g := &c.garbage
	g.row = appendCellKey(g.row[:0], key)
	var cached bool
	g.cell, cached = c.store.cache.cells.HasGet(g.cell[:0], g.row[1:])
	oldSize := len(g.cell)
	if !cached {
		if _, err := c.store.lookup(g.row, func(cell []byte) error { oldSize = len(cell); return nil }); err != nil {
			return unlessUnreadable(err)
		}
	}
	if oldSize > 0 {
		g.add(g.row, uint64(max(len(g.row)+oldSize-newSize, 0)))
	}
	return nil
}
