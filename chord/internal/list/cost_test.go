package list

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// pageCounter counts the pages and cells that the listings of a node receive.
type pageCounter struct {
	listing.Ring
	pages, cells int
}

func (c *pageCounter) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	replies, err := c.Ring.Pages(members, enough, q)
	for _, reply := range replies {
		c.pages++
		c.cells += len(reply.Cells)
	}
	return replies, err
}

func countPages(t *testing.T, n *node) (*pageCounter, listing.RingFunc) {
	c, open := &pageCounter{}, n.list.OpenRing(ringtest.Within(t, ringtest.Timeout), "")
	return c, func(missed int) (_ listing.Ring, err error) {
		c.Ring, err = open(missed)
		return c, err
	}
}

func TestPagesFollowNames(t *testing.T) { ringtest.Virtual(t, testPagesFollowNames) }

func testPagesFollowNames(t *testing.T) {
	n := openRing(t, 1)[0]
	for i := range 5 {
		n.Put(t, fmt.Sprint("t/", i), "v")
		ringtest.CloneCell(t, []*core.Core{n.Core}, fmt.Sprint("t/", i), 500)
	}
	for _, q := range []backend.ListQuery{{Prefix: "t/", Separator: "/"}, {Prefix: "t/0/", Separator: "/", Limit: 10}} {
		c, open := countPages(t, n)
		res, err := listing.List(open, n.Replica.Coordinator(), listing.Query{ListQuery: q})
		require.NoError(t, err)
		require.Len(t, res.Items, 10)
		require.Equal(t, 1, c.pages)
		require.LessOrEqual(t, c.cells, 25)
	}

	c, open := countPages(t, n)
	res, err := listing.Scan(open, nil, txn.Range{Prefix: "t/", Keys: &[]string{"t/1", "t/2/none", "t/3", "t/3/0000007"}})
	require.NoError(t, err)
	require.Len(t, res.Keys, 3)
	require.Equal(t, 3, c.cells)
}

func TestCacheForgetsTombstones(t *testing.T) { ringtest.Virtual(t, testCacheForgetsTombstones) }

func testCacheForgetsTombstones(t *testing.T) {
	n := openRing(t, 1)[0]
	n.Fill(t, []string{"q/done", "q/next"})
	n.Delete(t, "q/done")
	ringtest.CloneCell(t, []*core.Core{n.Core}, "q/done", 1000)
	c, open := countPages(t, n)
	var kept *listing.Cache
	list := func() (res *backend.ListResult) {
		res, next, err := listing.ListCached(open, n.Replica.Coordinator(), listing.Query{Prefix: "q/"}, kept)
		require.NoError(t, err)
		kept = next
		return res
	}
	first := list()
	require.Less(t, kept.Size, 2000)
	require.Equal(t, first, list(), "the index still covers the deletions")
	n.Put(t, "q/done/0000005", "v")
	require.Equal(t, []string{"q/done/0000005", "q/next"}, list().Names())
	require.Equal(t, 1, c.pages)
}

// busyRing is a ring whose far members take long to answer.
type busyRing struct {
	listingRing
	roundTrip, delay time.Duration
}

func (r *busyRing) RoundTrip() time.Duration { return r.roundTrip }

func (r *busyRing) Now() time.Duration { return r.listingRing.Now() + r.delay }

func (r *busyRing) FarPages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest, agrees func(*listing.ScanReply) bool) (map[ring.Node]*listing.ScanReply, error) {
	r.delay += time.Second
	return r.listingRing.FarPages(members, enough, q, agrees)
}

func TestBusyWitnessIsNotDistant(t *testing.T) { ringtest.Virtual(t, testBusyWitnessIsNotDistant) }

func testBusyWitnessIsNotDistant(t *testing.T) {
	n := openRing(t, 3)[0]
	for roundTrip, cached := range map[time.Duration]bool{time.Millisecond: true, 40 * time.Millisecond: false} {
		ringtest.Eventually(t, func() bool { // a member may not be connected yet
			r, err := n.list.OpenRing(ringtest.Within(t, ringtest.Timeout), "")(0)
			require.NoError(t, err)
			busy, tries := &busyRing{listingRing: r.(listingRing), roundTrip: roundTrip}, 0
			_, kept, err := listing.ListCached(func(int) (listing.Ring, error) { tries++; return busy, nil }, n.Replica.Coordinator(), listing.Query{}, nil)
			return err == nil && tries == 1 && busy.delay > 0 && (kept != nil) == cached
		}, "a listing at a distance of %v is cached: %t", roundTrip, cached)
	}
}
