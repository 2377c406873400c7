package chord

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestAdvertisedAddresses checks that a node reports its advertised host with the port that it actually
// bound.
func TestAdvertisedAddresses(t *testing.T) {
	n := openNode(t, Config{Name: "m", Memory: true, Expect: 1, MeshAdvertise: "localhost:0"})
	waitReady(t, n)
	_, port, err := net.SplitHostPort(n.MeshAddr())
	require.NoError(t, err)
	want := "localhost:" + port
	require.Equal(t, want, status(t, n).MeshAddr)
	members, err := n.Members(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, members[0].MeshAddr)
	r, err := n.Ring(t.Context())
	require.NoError(t, err)
	require.Equal(t, want, r.Members[0].Addr)
}

func TestMembersAndRing(t *testing.T) { ringtest.Virtual(t, testMembersAndRing) }

func testMembersAndRing(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Version: "v9", Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	find := func(name string) (state, role, version string) {
		members, err := nodes[1].Members(t.Context())
		require.NoError(t, err)
		for _, m := range members {
			if m.Name == name {
				return m.State, m.Role, m.Version
			}
		}
		return "", "", ""
	}
	eventually(t, func() bool { state, role, version := find("client"); return state+role+version == "aliveclientv9" }, "the client is listed as a gossip member")
	for _, n := range append(nodes, client) {
		r, err := n.Ring(t.Context())
		require.NoError(t, err)
		require.Equal(t, []any{status(t, nodes[0]).RingID, uint64(1), false, 5, ring.Level}, []any{r.RingID, r.Epoch, r.Joint, r.Replicas, r.Level})
		require.Len(t, r.Members, 3)
		sum := 0.0
		for _, m := range r.Members {
			sum += m.Share
			require.Equal(t, 64, m.Tokens)
			require.Equal(t, "alive", m.State)
			require.NotEmpty(t, m.Addr)
		}
		require.InDelta(t, 1, sum, 1e-9)
	}
	require.NoError(t, client.Close())
	require.NoError(t, nodes[2].Close())
	eventually(t, func() bool { state, _, _ := find("client"); return state == "left" || state == "" }, "the client has left")
	eventually(t, func() bool { state, _, _ := find("m2"); return state == "dead" }, "m2 is dead")
}

func TestLocate(t *testing.T) { ringtest.Virtual(t, testLocate) }

func testLocate(t *testing.T) {
	nodes := openMembers(t, 5, 5, func(_ int, cfg *Config) { cfg.Replicas = 3 })
	for _, n := range nodes {
		waitReady(t, n)
		eventually(t, func() bool { return len(n.core.Gossip.Members()) == len(nodes) }, "%s sees all members in gossip", n.cfg.Name)
	}
	for i, n := range nodes {
		key := fmt.Sprint("key ", i)
		var loc *ringadmin.Location
		var err error
		eventually(t, func() bool { // a busy machine may briefly make a member suspect
			loc, err = n.Locate(t.Context(), key)
			require.NoError(t, err)
			return !slices.ContainsFunc(loc.Owners, func(o ringadmin.OwnerCopy) bool { return o.State == "suspect" })
		}, "no owner is suspect")
		require.Len(t, loc.Points, 5)
		require.Len(t, loc.Owners, 3)
		for _, p := range loc.Points {
			require.Len(t, p, 96)
		}
		for _, o := range loc.Owners {
			require.Equal(t, []any{"none", uint64(0), false, "", "alive"}, []any{o.Ballot, o.Index, o.Live, o.Error, o.State})
		}
		put(t, n, key, "v")
		eventually(t, func() bool {
			loc, err = nodes[0].Locate(t.Context(), key)
			require.NoError(t, err)
			for _, o := range loc.Owners {
				if o.Ballot != loc.Owners[0].Ballot || !o.Live || o.Index == 0 {
					return false
				}
			}
			return true
		}, "all owners of %q hold the same value", key)
	}
	loc, err := nodes[0].Locate(t.Context(), "key 0")
	require.NoError(t, err)
	for _, n := range nodes[1:] {
		if n.cfg.Name == loc.Owners[0].Name {
			require.NoError(t, n.Close())
		}
	}
	if loc.Owners[0].Name != "m0" {
		loc, err = nodes[0].Locate(t.Context(), "key 0")
		require.NoError(t, err)
		require.NotEmpty(t, loc.Owners[0].Error)
		require.Empty(t, loc.Owners[0].Ballot)
	}
	_, err = nodes[0].Locate(t.Context(), "/x")
	require.Error(t, err)
}

// TestLocateDuringRingChange checks that Locate also reports a key's outgoing owners and their copies.
func TestLocateDuringRingChange(t *testing.T) { ringtest.Virtual(t, testLocateDuringRingChange) }

func testLocateDuringRingChange(t *testing.T) {
	nodes := openRing(t, 5)
	keys := numberedKeys("k/", 2000)
	fill(t, nodes, keys)
	joins := openNode(t, Config{Name: "joins", Memory: true, Seeds: []string{nodes[0].GossipAddr()}, SyncRate: minRate})
	eventually(t, func() bool { return nodes[0].core.State().Placement.Configuration().Joint() }, "the join starts")
	former := 0
	for _, key := range keys[:20] {
		loc, err := nodes[0].Locate(within(t, testTimeout), key)
		require.NoError(t, err)
		require.Len(t, loc.Owners, 5)
		for _, o := range loc.Former {
			former++
			require.True(t, o.Live, "%+v", o)
			require.NotContains(t, loc.Owners, o)
		}
	}
	require.Positive(t, former)
	require.NoError(t, joins.Close())
}

// TestRingShowsCurrentAddresses checks that Ring shows a restarted member at its new address, not at the
// address that it joined with.
func TestRingShowsCurrentAddresses(t *testing.T) { ringtest.Virtual(t, testRingShowsCurrentAddresses) }

func testRingShowsCurrentAddresses(t *testing.T) {
	first := openNode(t, Config{Name: "a", DataDir: t.TempDir(), Expect: 2})
	dir := t.TempDir()
	second := openNode(t, Config{Name: "b", DataDir: dir, Expect: 2, Seeds: []string{first.GossipAddr()}})
	waitReady(t, first)
	waitReady(t, second)
	joined := second.MeshAddr()
	require.NoError(t, second.Close())
	second = openNode(t, Config{Name: "b", DataDir: dir, MeshAddr: "127.0.0.2:0", Seeds: []string{first.GossipAddr()}})
	waitReady(t, second)
	require.NotEqual(t, joined, second.MeshAddr())
	for _, n := range []*Node{first, second} {
		require.Eventually(t, func() bool {
			r, err := n.Ring(within(t, testTimeout))
			require.NoError(t, err)
			at := map[string]string{}
			for _, m := range r.Members {
				at[m.Name] = m.Addr
			}
			return at["a"] == first.MeshAddr() && at["b"] == second.MeshAddr()
		}, testTimeout, 20*time.Millisecond)
	}
}

func TestMembersOfTheSmallestRingsAreIndispensable(t *testing.T) {
	for members, want := range map[int]bool{1: true, 2: true, 3: false} {
		ringtest.Virtual(t, func(t *testing.T) {
			nodes := openRing(t, members)
			client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
			waitReady(t, client)
			require.False(t, client.IsIndispensable())
			for _, n := range nodes {
				require.Equal(t, want, n.IsIndispensable(), "%d members", members)
			}
		})
	}
}
