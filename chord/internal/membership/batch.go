package membership

import (
	"cmp"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
)

const (
	// busyPageKeys is how many keys a source member scans per page. It is small so that requests do not
	// wait long for that member's CPU. idlePageKeys applies while the members are idle.
	busyPageKeys = 100
	idlePageKeys = 2 * repair.IdleLanes * repair.MaxCells
	// busyTripBytes is how many bytes of cells are in flight while nearby members are busy.
	busyTripBytes = 64 << 10
	// batchTime is the round-trip time for which a busy copy has one more page of busyPageKeys, and
	// busyTripBytes more, in flight. The rate is then about the same at any distance.
	batchTime = 5 * time.Millisecond
	// typicalCellBytes estimates the bytes that it takes to copy one key.
	typicalCellBytes = 1 << 10
)

// A batch is what a copy requests in one round trip.
type batch struct {
	pageKeys int // keys that each source scans
	lanes    int // concurrent requests for cells
	cells    int // cells in each of those requests
}

// batchFor sizes a batch. rate is the configured limit in bytes per second, and cellBytes the size of recent
// cells. Either may be 0.
func batchFor(idle bool, roundTrip time.Duration, rate, cellBytes int64) batch {
	b := batch{pageKeys: idlePageKeys, lanes: repair.IdleLanes, cells: repair.MaxCells}
	if !idle {
		scale := 1 + int(roundTrip/batchTime)
		b.pageKeys = min(scale*busyPageKeys, idlePageKeys)
		if b.lanes = 1; scale > 1 { // the source limits the reply to a single lane by itself
			cells := int(int64(scale*busyTripBytes) / cmp.Or(cellBytes, typicalCellBytes))
			b.lanes = min(scale, repair.IdleLanes, max(cells, 2)) // with two lanes, pages are prefetched
			b.cells = min(max(cells/b.lanes, 1), repair.MaxCells)
		}
	}
	if rate > 0 { // progress is known only after each page, so a page should take about a second at most
		b.pageKeys = int(min(max(rate/typicalCellBytes, busyPageKeys), int64(b.pageKeys)))
	}
	return b
}
