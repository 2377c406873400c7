package proximity

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const ms = time.Millisecond

// pinger feeds a tracker with pings that take a member's RTT plus a random delay.
type pinger struct {
	Tracker
	zone    string
	members []Member
	rand    *rand.Rand
}

// newPinger numbers the members from 0.
func newPinger(zone string, members ...Member) *pinger {
	for i := range members {
		members[i].Node = ring.Node(i)
	}
	return &pinger{zone: zone, members: members, rand: rand.New(rand.NewPCG(1, 2))}
}

// ping runs rounds of pings with delays below jitter, and returns the members grouped by distance, nearest
// first. It returns nil if all are equally near.
func (p *pinger) ping(rounds int, jitter time.Duration) [][]ring.Node {
	var distances register.Distances
	for range rounds {
		members := slices.Clone(p.members)
		for i := range members {
			if members[i].RTT != 0 {
				members[i].RTT += time.Duration(p.rand.Int64N(int64(jitter)))
			}
		}
		distances = p.Update(p.zone, members)
	}
	if distances == nil {
		return nil
	}
	groups := make([][]ring.Node, 2*len(p.members)+2)
	for _, m := range p.members {
		groups[distances[m.Node]] = append(groups[distances[m.Node]], m.Node)
	}
	return slices.DeleteFunc(groups, func(g []ring.Node) bool { return g == nil })
}

func TestRanking(t *testing.T) {
	for name, tc := range map[string]struct {
		zone    string
		members []Member
		want    [][]ring.Node
	}{
		"alone":               {"a", nil, nil},
		"one LAN":             {"", []Member{{RTT: ms / 10}, {RTT: ms}, {RTT: 2 * ms}, {}}, nil},
		"one zone":            {"a", []Member{{Zone: "a", RTT: ms}, {Zone: "a"}}, nil},
		"zones without pings": {"a", []Member{{Zone: "b"}, {Zone: "a"}, {Zone: "c"}, {}}, [][]ring.Node{{1}, {0, 2, 3}}},
		"no zone of its own":  {"", []Member{{Zone: "b", RTT: ms}, {RTT: ms}}, nil},
		"own zone before a nearer one": {
			"a", []Member{{Zone: "b", RTT: ms}, {Zone: "a", RTT: 30 * ms}, {Zone: "c", RTT: 10 * ms}}, [][]ring.Node{{1}, {0}, {2}},
		},
		"sites without zones": {
			"", []Member{{RTT: 70 * ms}, {RTT: ms}, {RTT: 60 * ms}, {RTT: 15 * ms}, {RTT: 17 * ms}}, [][]ring.Node{{1}, {3, 4}, {0, 2}},
		},
		"an unmeasured member is as near as its zone": {
			"a", []Member{{Zone: "b", RTT: ms}, {Zone: "b", RTT: ms}, {Zone: "c", RTT: 30 * ms}, {Zone: "c"}, {Zone: "d"}}, [][]ring.Node{{0, 1, 4}, {2, 3}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, newPinger(tc.zone, tc.members...).ping(window, ms/10))
		})
	}
}

func TestLoadDoesNotCountAsDistance(t *testing.T) {
	p := newPinger("", Member{RTT: 50 * ms}, Member{RTT: ms})
	require.Nil(t, p.ping(minSamples-1, ms/10), "the first pings may have met a burst")
	for range 10 {
		p.members[0].RTT = ms
		require.Nil(t, p.ping(1, ms/10))
		p.members[0].RTT = 50 * ms
		for range window - 1 {
			require.Nil(t, p.ping(1, ms/10))
		}
	}
}

func TestRepeatedSampleCountsOnce(t *testing.T) {
	require.Nil(t, newPinger("", Member{RTT: 50 * ms}, Member{RTT: ms}).ping(window, 1))
}

// The second member is about as far as the limit of being equally near.
func TestOrderDoesNotFlap(t *testing.T) {
	p := newPinger("", Member{RTT: 20 * ms}, Member{RTT: 27 * ms})
	first := p.ping(window, 2*ms)
	for range 1000 {
		require.Equal(t, first, p.ping(1, 2*ms))
	}
}

func TestFollowsChanges(t *testing.T) {
	p := newPinger("a", Member{Zone: "b", RTT: 5 * ms}, Member{Zone: "c", RTT: 20 * ms})
	require.Equal(t, [][]ring.Node{{0}, {1}}, p.ping(window, ms))
	p.members[0].RTT = 60 * ms
	require.Equal(t, [][]ring.Node{{1}, {0}}, p.ping(window, ms), "a longer route")
	p.members[0].RTT = 20 * ms
	require.Nil(t, p.ping(1, ms), "a shorter route")
	p.members[0] = Member{Node: 0, Zone: "d", RTT: 60 * ms}
	require.Equal(t, [][]ring.Node{{1}, {0}}, p.ping(minSamples, ms), "another zone")
	p.members = p.members[:1]
	require.Nil(t, p.ping(1, ms))
	require.Len(t, p.links, 1)
}

func BenchmarkUpdate1000(b *testing.B) {
	members := make([]Member, 1000)
	for i := range members {
		members[i] = Member{Zone: string(rune('a' + i%3)), RTT: time.Duration(1+i%3*10) * ms}
	}
	p := newPinger("a", members...)
	for b.Loop() {
		p.ping(1, ms)
	}
}
