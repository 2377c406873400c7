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

// outageRing is a ring whose members hold the keys that they own, and in which some do not answer.
type outageRing struct {
	Ring
	zonetest.Outage
	placement *ring.Placement
	keys      []string
	requests  []ScanRequest
}

func newOutageRing(conf *ring.Configuration, o zonetest.Outage) *outageRing {
	r := &outageRing{Outage: o, placement: ring.NewPlacement(conf)}
	for i := range 100 {
		r.keys = append(r.keys, fmt.Sprintf("k%03d", i))
	}
	return r
}

func (r *outageRing) Placement() *ring.Placement { return r.placement }

func (r *outageRing) Self() ring.Node { return zonetest.Member("c", 0).ID.Node() }

func (r *outageRing) Usable(ring.Node) bool { return true } // the outage has not been detected yet

func (r *outageRing) Now() time.Duration { return 0 }

func (r *outageRing) Pages(members []ring.Node, enough Enough, q *ScanRequest) (map[ring.Node]*ScanReply, error) {
	r.requests = append(r.requests, *q)
	cell := &register.Cell{Accepted: register.Ballot{Time: 1, Node: 1}, Value: register.Value{Live: true}}
	replies := map[ring.Node]*ScanReply{}
	for _, m := range slices.DeleteFunc(slices.Clone(members), r.Has) {
		reply := &ScanReply{}
		for _, key := range r.keys {
			if g := r.placement.Group(key); g.Index(m) < 0 || key <= q.After {
				continue
			}
			if reply.More = len(reply.Cells) == 10; reply.More {
				break
			}
			reply.Cells = append(reply.Cells, LocalCell(key, cell, true))
		}
		replies[m] = reply
	}
	if !enough(RepliedIn(replies)) {
		return nil, ErrTooFewMembers
	}
	return replies, nil
}

func TestScanWithZoneDown(t *testing.T) {
	zonetest.EachOutage(t, func(t *testing.T, conf *ring.Configuration, o zonetest.Outage) {
		r := newOutageRing(conf, o)
		l := newListing(r, nil, Query{Values: true})
		if !o.Tolerated {
			require.ErrorIs(t, l.scan(), ErrTooFewMembers)
			return
		}
		for !l.ended {
			require.NoError(t, l.scan())
		}
		var agreed []string
		for k := range l.agreed.all {
			agreed = append(agreed, k.key)
		}
		require.Equal(t, r.keys, agreed)
		require.ElementsMatch(t, o.Down, r.requests[1].Down, "later pages expect no data from members that missed the first")
	})
}

// senders returns the members that send the data of a key.
func senders(p *ring.Placement, key string, down []ring.Node) []ring.Node {
	return slices.DeleteFunc(p.Configuration().Nodes(), func(m ring.Node) bool { return !SendsData(p, m, key, down) })
}

func TestSendsData(t *testing.T) {
	p := ring.NewPlacement(zonetest.Configuration(3, 3, 3))
	g := p.Group("k")
	owners := g.Owners()
	for down := range owners {
		require.Equal(t, owners[down:down+1], senders(p, "k", owners[:down]))
	}
	require.ElementsMatch(t, owners, senders(p, "k", owners))
}

func TestPreferZone(t *testing.T) {
	for _, layout := range zonetest.Layouts {
		conf := zonetest.Configuration(layout...)
		p := ring.NewPlacement(conf)
		for _, zone := range []string{"a", "b", "c"} {
			own := zonetest.Nodes(conf, zone)
			down := PreferZone(conf, zone, nil)
			for i := range 100 {
				from := senders(p, fmt.Sprint(i), down)
				require.Len(t, from, 1, "%v, zone %s", layout, zone)
				if len(layout) == ring.MinZones {
					require.Contains(t, own, from[0], "%v, zone %s", layout, zone)
				}
			}
			require.Equal(t, own[:1], PreferZone(conf, zone, own[:1]), "%v: a member of zone %s is down", layout, zone)
		}
		require.Empty(t, PreferZone(conf, "", nil), "%v: the caller has no zone", layout)
		require.Empty(t, PreferZone(conf, "elsewhere", nil), "%v: the caller's zone has no members", layout)
	}
	require.Empty(t, PreferZone(zonetest.Configuration(4, 4), "a", nil), "two zones have no cap")
	require.NotEmpty(t, PreferZone(zonetest.Configuration(maxPreferring-4, 2, 2), "a", nil))
	require.Empty(t, PreferZone(zonetest.Configuration(maxPreferring-3, 2, 2), "a", nil))
}
