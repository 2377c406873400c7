package listing

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/zonetest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// churnedRing is a ring whose members have the same cells. Each page takes long enough for a listing to catch up.
type churnedRing struct {
	*outageRing
	pages   [][]Cell
	changes []Cell
	now     time.Duration
	// beforePage is called with the number of pages that remain.
	beforePage func(left int)
}

func (r *churnedRing) Now() time.Duration { return r.now }

func (r *churnedRing) Each(n int, do func(i int) error) error { return new(settlingRing).Each(n, do) }

func (r *churnedRing) Pages(members []ring.Node, _ Enough, _ *ScanRequest) (map[ring.Node]*ScanReply, error) {
	r.beforePage(len(r.pages))
	replies := map[ring.Node]*ScanReply{}
	for _, m := range members {
		replies[m] = &ScanReply{Cells: r.pages[0], More: len(r.pages) > 1}
	}
	r.pages = r.pages[1:]
	r.now += catchUpAfter
	return replies, nil
}

func (r *churnedRing) Changes(members []ring.Node, _ func(ring.Node) *ChangesRequest) (map[ring.Node]*ChangesReply, error) {
	replies := map[ring.Node]*ChangesReply{}
	for _, m := range members {
		replies[m] = &ChangesReply{Cells: r.changes, OK: true}
	}
	r.changes = nil
	return replies, nil
}

// While a member is away, a listing may have to cross millions of tombstones.
func TestLongScanForgetsTombstones(t *testing.T) {
	const pageCells, newest = 100, 9
	cell := func(i int, live bool, stamp uint64) Cell {
		plain := register.Plain{Accepted: register.Ballot{Time: stamp, Node: 1}, Live: live, Stamp: stamp}
		return LocalPlainCell(fmt.Sprintf("k%04d", i), plain)
	}
	cells := make([]Cell, 50*pageCells)
	for i := range cells {
		cells[i] = cell(i, i == 2000, 1)
	}
	cells[500] = cell(500, false, newest)
	r := &churnedRing{
		outageRing: newOutageRing(zonetest.Configuration(1, 1, 1), zonetest.Outage{}),
		pages:      slices.Collect(slices.Chunk(cells, pageCells)),
	}
	l := newListing(r, nil, Query{})
	r.beforePage = func(left int) {
		require.Less(t, l.agreed.len, 2*pageCells)
		for _, a := range l.answers {
			require.Less(t, len(a.cells), 2*pageCells)
		}
		if left == 10 {
			r.changes = []Cell{cell(7, true, 2)}
		}
	}
	res, err := l.list()
	require.NoError(t, err)
	require.Equal(t, []string{"k0007", "k2000"}, res.Names(), "a forgotten key can be created again")
	require.EqualValues(t, newest, res.Index)
}
