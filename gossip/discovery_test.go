package gossip

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

func scopedConfig(name string, id ring.RingID, ringName, datacenter string, seeds ...*peer) Config {
	c := testConfig(name, seeds...)
	c.Level, c.RingID, c.RingName, c.Datacenter = ring.Level, id, ringName, datacenter
	if id != "" {
		c.Epoch = 1
	}
	return c
}

func TestScopeDecidesJoin(t *testing.T) {
	for name, test := range map[string]struct{ ringName, datacenter, mismatch string }{
		"same":             {"prod", "east", ""},
		"no datacenter":    {"prod", "", ""},
		"previous name":    {"old", "east", ""},
		"other name":       {"staging", "east", "ring_name"},
		"no name":          {"", "east", "ring_name"},
		"other datacenter": {"prod", "west", "datacenter"},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			a := start(t, scopedConfig("a", ringA, "prod", ""))
			b := start(t, scopedConfig("b", ringA, "old", "east", a))
			waitConverged(t, time.Minute, a, b)
			c := start(t, scopedConfig("c", "", test.ringName, test.datacenter, a))
			if test.mismatch == "" {
				waitConverged(t, time.Minute, a, b, c)
				require.Equal(t, ringA, c.Self().RingID)
				return
			}
			<-time.After(10 * time.Second)
			require.Empty(t, c.Self().RingID)
			require.Empty(t, c.states())
			require.Contains(t, c.Refusals()[0].Reason(), "has a different "+test.mismatch)
		})
	}
}

// TestNodeAtMissingMembersAddress starts a node without a ring at the address of the stopped member b.
func TestNodeAtMissingMembersAddress(t *testing.T) {
	for name, test := range map[string]struct {
		name, ringName       string
		seeds, former, joins bool
	}{
		"founder with seeds":        {name: "x", seeds: true},
		"namesake with seeds":       {name: "b", seeds: true},
		"founder without seeds":     {name: "x"},
		"namesake in a named ring":  {name: "b", ringName: "staging"},
		"member that lost its disk": {name: "b", joins: true},
		"former member":             {name: "x", former: true, joins: true},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			a := start(t, scopedConfig("a", ringA, "", ""))
			b := start(t, scopedConfig("b", ringA, "", "", a))
			waitConverged(t, time.Minute, a, b)
			require.NoError(t, b.Close())
			c := scopedConfig(test.name, "", test.ringName, "")
			c.ID, c.BindAddr, c.FormerMember = testID("new"), b.Self().GossipAddr, test.former
			if test.seeds {
				c.Seeds = []string{c.BindAddr, start(t, scopedConfig("seed", "", "", "")).Self().GossipAddr}
			}
			x := start(t, c)
			<-time.After(30 * time.Second)
			if test.joins {
				require.Equal(t, ringA, x.Self().RingID)
				return
			}
			require.Empty(t, x.Self().RingID)
			require.NotContains(t, x.states(), "a")
			require.Len(t, x.Refusals(), 1)
			require.Equal(t, test.name == "b" && test.seeds, x.Refusals()[0].Invites)
		})
	}
}

// A former member may have been given the seeds of another ring, while its old one still contacts it.
func TestFormerMemberFollowsItsSeeds(t *testing.T) {
	for name, test := range map[string]struct {
		expect      int
		down, joins bool
	}{
		"the seed awaits a ring": {joins: true},
		"the seed is a founder":  {expect: 3},
		"the seed is down":       {down: true},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := scopedConfig("seed", "", "", "")
			c.Expect = test.expect
			seed := start(t, c)
			c = scopedConfig("x", "", "", "", seed)
			c.FormerMember = true
			if test.down {
				require.NoError(t, seed.Close())
			}
			x := start(t, c)
			start(t, scopedConfig("a", ringA, "", "", x))
			<-time.After(time.Minute)
			require.Equal(t, test.joins, x.Self().RingID == ringA)
		})
	}
}

// TestRefusedRingIsJoinedThroughSeed checks that a refusal ends once a seed is in the ring.
func TestRefusedRingIsJoinedThroughSeed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		seed := start(t, scopedConfig("seed", "", "", ""))
		x := start(t, scopedConfig("x", "", "", "", seed))
		a := start(t, scopedConfig("a", ringA, "", "", x))
		eventually(t, time.Minute, "the ring is refused", func() bool { return len(x.Refusals()) == 1 })
		require.NoError(t, seed.SetRing(ringA, 1))
		waitConverged(t, time.Minute, seed, x, a)
		require.Equal(t, ringA, x.Self().RingID)
	})
}

// TestVisitorLeadsIntoNoRing has a new node contact x, as it does if x has taken the address of one of its seeds, and
// then enter a ring.
func TestVisitorLeadsIntoNoRing(t *testing.T) {
	for name, test := range map[string]struct {
		expect, visitorExpect int
		seeds, joins          bool
	}{
		"founder with seeds":           {expect: 3, seeds: true},
		"joiner with seeds":            {seeds: true},
		"lone founder":                 {expect: 1},
		"fellow founder":               {expect: 3, visitorExpect: 3, seeds: true, joins: true},
		"founder that awaits contacts": {expect: 3, joins: true},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			c := scopedConfig("x", "", "", "")
			if c.Expect = test.expect; test.seeds {
				c.Seeds = []string{start(t, scopedConfig("seed", "", "staging", "")).Self().GossipAddr}
			}
			x := start(t, c)
			c = scopedConfig("visitor", "", "", "", x)
			c.Expect = test.visitorExpect
			visitor := start(t, c)
			waitConverged(t, time.Minute, x, visitor)
			require.NoError(t, visitor.SetRing(ringA, 1))
			<-time.After(10 * time.Second)
			require.Equal(t, test.joins, x.Self().RingID == ringA)
		})
	}
}

func TestSeedNameForSeveralNodes(t *testing.T) {
	own := hostPort{net.ParseIP("127.0.0.1"), 7946}
	for second, seedless := range map[string]bool{"127.0.0.2": false, "::1": true} {
		g := &Gossip{ctx: t.Context(), advertise: own, self: Node{GossipAddr: own.String()}, seeds: []string{"ring.test:7946"}, seedAddrs: map[string]string{}}
		g.seedNodes = map[string][]string{}
		g.resolveSeeds(func(context.Context, string) ([]net.IP, error) { return []net.IP{own.ip, net.ParseIP(second)}, nil })
		require.Equal(t, seedless, g.seedless(), second)
	}
}

// The other addresses of a seed's name may belong to the founders of another ring, or to its members that are down.
func TestEveryAddressOfASeedMustAwaitARing(t *testing.T) {
	own := hostPort{net.ParseIP("127.0.0.1"), 7946}
	for last, awaits := range map[string]bool{"127.0.0.3": true, "::1": true, "127.0.0.4": false, "127.0.0.5": false} {
		g := &Gossip{ctx: t.Context(), advertise: own, self: Node{GossipAddr: own.String()}, seeds: []string{"ring.test:7946"}, seedAddrs: map[string]string{}}
		g.seedNodes = map[string][]string{}
		g.table = &table{nodes: map[ring.ID]*entry{}}
		for addr, expect := range map[string]int{"127.0.0.2:7946": 0, "127.0.0.3:7946": 0, "127.0.0.4:7946": 3} {
			g.table.nodes[testID(addr)] = &entry{Node: Node{GossipAddr: addr, State: Alive, Expect: expect}}
		}
		g.resolveSeeds(func(context.Context, string) ([]net.IP, error) {
			return []net.IP{own.ip, net.ParseIP("127.0.0.2"), net.ParseIP(last)}, nil
		})
		require.Equal(t, awaits, g.seedsAwaitRing(), last)
	}
}
