package chord

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestBootstrap(t *testing.T) { ringtest.Virtual(t, testBootstrap) }

func testBootstrap(t *testing.T) {
	nodes := openRing(t, 3)
	for _, n := range nodes {
		s := status(t, n)
		require.Equal(t, status(t, nodes[0]).RingID, s.RingID)
		require.Equal(t, "serving", s.State)
		require.Empty(t, s.Reason)
		require.Equal(t, 3, s.Members)
		require.EqualValues(t, 1, s.Epoch)
	}
	put(t, nodes[1], "k", "v")
	require.Equal(t, "v", get(t, nodes[2], "k"))
}

// TestExtraMemberJoinsAfterBootstrap starts one more member than Expect. Three members bootstrap the ring,
// and the fourth joins it.
func TestExtraMemberJoinsAfterBootstrap(t *testing.T) {
	ringtest.Virtual(t, testExtraMemberJoinsAfterBootstrap)
}

func testExtraMemberJoinsAfterBootstrap(t *testing.T) {
	nodes := openMembers(t, 4, 3, nil)
	founded := 0
	for i, n := range nodes {
		waitReady(t, n)
		require.Equal(t, status(t, nodes[0]).RingID, status(t, n).RingID)
		chain, err := n.core.Store.Chain(0, 1)
		require.NoError(t, err)
		if len(chain) > 0 && chain[0].Epoch == 1 {
			founded++
			require.Len(t, chain[0].New.Members, 3)
		}
		put(t, n, fmt.Sprint("from ", n.cfg.Name), "v")
		require.Equal(t, "v", get(t, nodes[(i+1)%4], fmt.Sprint("from ", n.cfg.Name)))
	}
	require.GreaterOrEqual(t, founded, 3)
	awaitMembers(t, nodes, "m0", "m1", "m2", "m3")
	for _, n := range nodes {
		res, err := n.List(within(t, testTimeout), backend.ListQuery{})
		require.NoError(t, err)
		require.Equal(t, []string{"from m0", "from m1", "from m2", "from m3"}, res.Names())
	}
}

// requireNoRing checks that n has no ring and that its status reason contains all the given phrases.
func requireNoRing(t *testing.T, n *Node, words ...string) {
	t.Helper()
	eventually(t, func() bool {
		for _, w := range words {
			if !strings.Contains(status(t, n).Reason, w) {
				return false
			}
		}
		return true
	}, "the status reason of %s contains %q (initial reason: %q)", n.cfg.Name, words, status(t, n).Reason)
	require.Nil(t, n.core.State())
	require.Equal(t, "starting", status(t, n).State)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err := n.Put(ctx, "k", nil, backend.PutOptions{})
	require.Error(t, err)
}

func TestBootstrapRequiresSameExpect(t *testing.T) {
	ringtest.Virtual(t, testBootstrapRequiresSameExpect)
}

func testBootstrapRequiresSameExpect(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if i == 2 {
			cfg.Expect = 5
		}
	})
	requireNoRing(t, nodes[0], `for 3 members`, `found 2`, `"m2" expects 5`)
	requireNoRing(t, nodes[2], `for 5 members`, `found 1`, `"m0" expects 3`, `"m1" expects 3`)
}

func TestBootstrapRequiresSameReplicas(t *testing.T) {
	ringtest.Virtual(t, testBootstrapRequiresSameReplicas)
}

func testBootstrapRequiresSameReplicas(t *testing.T) {
	nodes := openMembers(t, 2, 2, func(i int, cfg *Config) { cfg.Replicas = 3 + i })
	for range nodes { // the member with the lower ID proposes
		i := 0
		if nodes[1].ID().Compare(nodes[0].ID()) < 0 {
			i = 1
		}
		requireNoRing(t, nodes[i], fmt.Sprintf("%q has replicas = %d, the proposer has %d", nodes[1-i].cfg.Name, 4-i, 3+i))
	}
}

// TestSettingsMustMatchTheRing checks that a member that joins or restarts with different replicas, tokens
// or name is refused with an error that shows the ring's value.
func TestSettingsMustMatchTheRing(t *testing.T) {
	dir := t.TempDir()
	first := openNode(t, Config{Name: "a", DataDir: dir, Expect: 1, Replicas: 3})
	waitReady(t, first)
	late := openNode(t, Config{Name: "b", Memory: true, Replicas: 4, Seeds: []string{first.GossipAddr()}})
	requireNoRing(t, late, "replicas", "set to 4", "has 3")
	require.NoError(t, first.Close())
	_, err := Open(Config{Name: "a", DataDir: dir, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0", Replicas: 5})
	require.ErrorContains(t, err, "replicas: set to 5")
	require.ErrorContains(t, err, "has 3")
	_, err = Open(Config{Name: "other", DataDir: dir, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0"})
	require.ErrorContains(t, err, `belongs to "a"`)
	_, err = Open(Config{Name: "a", DataDir: dir, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0", Tokens: 3})
	require.ErrorContains(t, err, "tokens: set to 3, but the ring has 64")
}

// TestFullRingRestart restarts all members and checks that the ring keeps its ID and its data. A member
// with data never bootstraps another ring, regardless of Expect.
func TestFullRingRestart(t *testing.T) { ringtest.Virtual(t, testFullRingRestart) }

func testFullRingRestart(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) { cfg.Memory, cfg.DataDir = false, dirs[i] })
	for _, n := range nodes {
		waitReady(t, n)
	}
	id := status(t, nodes[0]).RingID
	fill(t, nodes, numberedKeys("k/", 50))
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
	// Start one member alone with an Expect that would let an empty member bootstrap.
	alone := openNode(t, Config{Name: "m1", DataDir: dirs[1], Expect: 1})
	waitReady(t, alone)
	require.Equal(t, id, status(t, alone).RingID)
	require.False(t, status(t, alone).Quorum, "a lone member should have no quorum")
	require.NoError(t, alone.Close())

	nodes = openMembers(t, 3, 3, func(i int, cfg *Config) { cfg.Memory, cfg.DataDir = false, dirs[i] })
	for _, n := range nodes {
		waitReady(t, n)
		require.Equal(t, id, status(t, n).RingID)
	}
	res, err := nodes[2].List(within(t, testTimeout), backend.ListQuery{Prefix: "k/"})
	require.NoError(t, err)
	require.Equal(t, numberedKeys("k/", 50), res.Names())
	require.Equal(t, "k/00007", get(t, nodes[0], "k/00007"))
	put(t, nodes[1], "k/00007", "new")
	require.Equal(t, "new", get(t, nodes[2], "k/00007"))
}

// TestFirstMemberLosesItsDisk restarts the member that bootstrapped the ring with an empty directory and
// its original settings. It must rejoin the ring instead of bootstrapping a new one.
func TestFirstMemberLosesItsDisk(t *testing.T) { ringtest.Virtual(t, testFirstMemberLosesItsDisk) }

func testFirstMemberLosesItsDisk(t *testing.T) {
	first := openNode(t, Config{Name: "a", DataDir: t.TempDir(), Expect: 1})
	waitReady(t, first)
	rest := join(t, first, "b", "c")
	awaitMembers(t, append(rest, first), "a", "b", "c")
	put(t, first, "k", "v")
	id, addr := status(t, first).RingID, first.GossipAddr()
	require.NoError(t, first.Close())
	eventually(t, func() bool { return isDead(rest[0], first.core.ID.String()) }, "the closed member is detected as down")

	// With this profile, the member waits twenty seconds, and the others contact it every second.
	again := openNode(t, Config{Name: "a", DataDir: t.TempDir(), Expect: 1, GossipAddr: addr, GossipProfile: "lan"})
	waitReady(t, again)
	require.Equal(t, id, status(t, again).RingID, "the member bootstrapped a new ring")
	require.Equal(t, "v", get(t, again, "k"))
}

// TestWipedFirstMemberWithWrongGossipKey checks that a wiped first member does not bootstrap a new ring
// when its gossip key differs and it hears from the ring only through the mesh.
func TestWipedFirstMemberWithWrongGossipKey(t *testing.T) {
	ringtest.Virtual(t, testWipedFirstMemberWithWrongGossipKey)
}

func testWipedFirstMemberWithWrongGossipKey(t *testing.T) {
	first := openNode(t, Config{Name: "a", DataDir: t.TempDir(), Expect: 1})
	waitReady(t, first)
	rest := join(t, first, "b")
	awaitMembers(t, append(rest, first), "a", "b")
	addr := first.MeshAddr()
	require.NoError(t, first.Close())
	again := openNode(t, Config{Name: "a", DataDir: t.TempDir(), Expect: 1, MeshAddr: addr, GossipKeys: [][]byte{make([]byte, 16)}, GossipProfile: "lan"})
	requireNoRing(t, again, `"b" at`, "is secret or gossip_key the same")
}

// TestBootstrapResumesAfterRestart starts members that accepted a first configuration but stopped before
// they learned that it was chosen. They must form that ring and no other.
func TestBootstrapResumesAfterRestart(t *testing.T) {
	ringtest.Virtual(t, testBootstrapResumesAfterRestart)
}

func testBootstrapResumesAfterRestart(t *testing.T) {
	a, b := newMemberDir(t), newMemberDir(t)
	conf := ringtest.Configuration()
	conf.New.Members = []ring.Member{a.member("a"), b.member("b")}
	conf.Sort()
	for _, s := range []memberDir{a, b} {
		s.accept(t, conf)
		require.NoError(t, s.store.Close())
	}
	// Neither member knows the outcome, so they propose the same configuration again.
	first := openNode(t, Config{Name: "a", DataDir: a.dir, Expect: 2})
	second := openNode(t, Config{Name: "b", DataDir: b.dir, Expect: 2, Seeds: []string{first.GossipAddr()}})
	third := openNode(t, Config{Name: "c", Memory: true, Expect: 2, Seeds: []string{first.GossipAddr()}})
	for _, n := range []*Node{first, second, third} {
		waitReady(t, n)
		require.Equal(t, string(conf.RingID), status(t, n).RingID)
	}
	require.True(t, first.core.State().Member)
	require.True(t, second.core.State().Member)
	require.False(t, third.core.State().Member)
	put(t, third, "k", "v")
	require.Equal(t, "v", get(t, second, "k"))
}

// TestBoundMemberProposes orders three members by ID as c, a and b. Member c has accepted a configuration
// that can never be chosen, so a waits for c in vain. Member b has accepted a configuration with a, so b
// must propose it. Member c reports why it is blocked.
func TestBoundMemberProposes(t *testing.T) { ringtest.Virtual(t, testBoundMemberProposes) }

func testBoundMemberProposes(t *testing.T) {
	seats := []memberDir{newMemberDir(t), newMemberDir(t), newMemberDir(t)}
	slices.SortFunc(seats, func(x, y memberDir) int { return x.id.Compare(y.id) })
	names := []string{"c", "a", "b"}
	member := func(i int) ring.Member { return seats[i].member(names[i]) }
	bind := func(i int, with ...ring.Member) *ring.Configuration {
		conf := ringtest.Configuration()
		conf.New.Members = with
		conf.Sort()
		seats[i].accept(t, conf)
		return conf
	}
	bind(0, member(0), ringtest.Member(255-1))
	conf := bind(2, member(1), member(2))
	var nodes []*Node
	var gossipAt []string
	for i, s := range seats {
		require.NoError(t, s.store.Close())
		nodes = append(nodes, openNode(t, Config{Name: names[i], DataDir: s.dir, Expect: 2, Seeds: gossipAt}))
		gossipAt = []string{nodes[0].GossipAddr()}
	}
	for _, n := range nodes[1:] {
		waitReady(t, n)
		require.Equal(t, string(conf.RingID), status(t, n).RingID)
		require.True(t, n.core.State().Member)
	}
	requireNoRing(t, nodes[0], "bootstrapping the ring", "v254")
}

// memberDir is the data directory of a member that has not started yet.
type memberDir struct {
	dir   string
	store *store.Store
	id    ring.ID
}

func newMemberDir(t *testing.T) memberDir {
	t.Helper()
	dir := t.TempDir()
	s, err := store.Open(store.Options{Dir: dir})
	require.NoError(t, err)
	return memberDir{dir, s, ring.NodeID(s.Identity().Node)}
}

func (s memberDir) member(name string) ring.Member {
	return ring.Member{ID: s.id, Name: name, Addr: "127.0.0.1:1", Tokens: ring.DefaultTokens}
}

// accept stores a vote for a first configuration in the member's on-disk format.
func (s memberDir) accept(t *testing.T, conf *ring.Configuration) {
	t.Helper()
	vote := register.Cell{
		Accepted: register.Ballot{Time: 1, Node: conf.New.Members[0].ID.Node()},
		Value:    register.Value{Live: true, Data: conf.Encode()},
	}
	done := make(chan error, 1)
	s.store.Commit(s.store.Shard(core.VoteKey), []register.Write{{Seq: 1, Key: core.VoteKey, Cell: vote}}, func(_ uint64, err error) { done <- err })
	require.NoError(t, <-done)
}

// TestBootstrapWithHighLatency checks that members that have accepted a slow proposal do not compete with
// it.
func TestBootstrapWithHighLatency(t *testing.T) { ringtest.Virtual(t, testBootstrapWithHighLatency) }

func testBootstrapWithHighLatency(t *testing.T) {
	nodes := openRingWithLatency(t, 5, 50*time.Millisecond, func(*Config) {})
	first := nodes[0].core.State().Placement.Configuration().New.Members[0].ID.Node()
	for _, n := range nodes {
		require.Equal(t, first, ringtest.Held(t, n.core, core.VoteKey).Accepted.Node, "proposer of the configuration that %s accepted", n.cfg.Name)
	}
}
