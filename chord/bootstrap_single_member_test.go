package chord

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// newSingleMemberDir bootstraps a single-member ring without seeds, stores keys in it, stops it, and
// returns a Config that restarts the member.
func newSingleMemberDir(t *testing.T, name string, keys ...string) Config {
	t.Helper()
	cfg := Config{Name: name, DataDir: t.TempDir(), Expect: 1}
	first := openNode(t, cfg)
	waitReady(t, first)
	for _, key := range keys {
		put(t, first, key, "v")
	}
	require.NoError(t, first.Close())
	cfg.Expect = 0
	return cfg
}

// TestEmptySingleMemberJoinsSeeds checks that a single member without keys abandons its own ring and joins
// the ring of its seeds.
func TestEmptySingleMemberJoinsSeeds(t *testing.T) {
	ringtest.Virtual(t, testEmptySingleMemberJoinsSeeds)
}

func testEmptySingleMemberJoinsSeeds(t *testing.T) {
	nodes := openRing(t, 2)
	put(t, nodes[0], "k", "there")
	cfg := newSingleMemberDir(t, "late")
	cfg.Seeds = []string{nodes[0].GossipAddr()}
	applyTestDefaults(t, &cfg)
	late, err := Start(cfg)
	require.NoError(t, err)
	defer func() { require.NoError(t, late.Close()) }()
	eventually(t, func() bool { return status(t, nodes[0]).Members == 3 }, "the new member joins")
	require.Equal(t, "there", get(t, late.Node(), "k"))
}

// TestTwoEmptyRingsConverge checks that when two empty single-member rings have each other as seeds,
// exactly one joins the other.
func TestTwoEmptyRingsConverge(t *testing.T) { ringtest.Virtual(t, testTwoEmptyRingsConverge) }

func testTwoEmptyRingsConverge(t *testing.T) {
	var all []*Instance
	a, b := newSingleMemberDir(t, "a"), newSingleMemberDir(t, "b")
	applyTestDefaults(t, &a)
	applyTestDefaults(t, &b)
	a.GossipAddr, b.GossipAddr = freeGossipAddr(t), freeGossipAddr(t)
	a.Seeds, b.Seeds = []string{b.GossipAddr}, []string{a.GossipAddr}
	for _, cfg := range []Config{a, b} {
		i, err := Start(cfg)
		require.NoError(t, err)
		defer func() { require.NoError(t, i.Close()) }()
		all = append(all, i)
	}
	eventually(t, func() bool {
		one, other := status(t, all[0].Node()), status(t, all[1].Node())
		return one.RingID != "" && one.RingID == other.RingID && one.Members == 2 && other.Members == 2
	}, "both members are in one ring")
}

// freeGossipAddr returns a gossip address that was free a moment ago.
func freeGossipAddr(t *testing.T) string {
	t.Helper()
	n := openNode(t, Config{Name: "port", Memory: true, Expect: 2})
	addr := n.GossipAddr()
	require.NoError(t, n.Close())
	return addr
}

// TestSingleMemberWithKeysRefusesToMerge checks that a single member with keys does not serve while its
// seeds are in another ring, and that its status names that ring.
func TestSingleMemberWithKeysRefusesToMerge(t *testing.T) {
	ringtest.Virtual(t, testSingleMemberWithKeysRefusesToMerge)
}

func testSingleMemberWithKeysRefusesToMerge(t *testing.T) {
	nodes := openRing(t, 2)
	cfg := newSingleMemberDir(t, "late", "mine")
	own := cfg
	cfg.Seeds = []string{nodes[0].GossipAddr()}
	late := openNode(t, cfg)
	eventually(t, func() bool { return strings.Contains(status(t, late).Reason, "Rings never merge") }, "the status explains the ring conflict")
	s := status(t, late)
	require.Equal(t, "starting", s.State)
	require.Contains(t, s.Reason, "its seeds are in ring "+status(t, nodes[0]).RingID)
	require.NotEmpty(t, s.Problems)
	eventually(t, func() bool { return problems(t, nodes[0])+problems(t, nodes[1]) != "" }, "the other ring reports a problem")
	require.NoError(t, late.Close())
	again := openNode(t, own)
	waitReady(t, again)
	require.Equal(t, "v", get(t, again, "mine"))
}

// TestUnresolvableSeedsBlockBootstrap checks that a node with Expect 1 does not bootstrap a ring while it
// cannot tell whether its seeds already have one.
func TestUnresolvableSeedsBlockBootstrap(t *testing.T) {
	t.Parallel()
	n := openNode(t, Config{Name: "a", Memory: true, Expect: 1, Seeds: []string{"nowhere.invalid:7946"}})
	eventually(t, func() bool {
		return strings.Contains(status(t, n).Reason, "cannot resolve the seeds nowhere.invalid:7946")
	}, "the status names the unresolvable seed")
	eventually(t, func() bool { return n.core.Uptime() > bootstrap.SeedGrace+time.Second }, "the grace period for seeds ends")
	require.Nil(t, n.core.State())
}
