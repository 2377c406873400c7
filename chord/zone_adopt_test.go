package chord

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// describeLayout formats the zones of a side, as in "a:m0,m1 b:m2".
func describeLayout(s *ring.Side) string {
	var zones []string
	for _, z := range s.Zones() {
		var names []string
		for _, m := range z.Members {
			names = append(names, m.Name)
		}
		slices.Sort(names)
		zones = append(zones, z.Name+":"+strings.Join(names, ","))
	}
	return strings.Join(zones, " ")
}

// awaitLayout waits until all nodes are in a final configuration with the given zones; see describeLayout.
func awaitLayout(t *testing.T, nodes []*Node, want string) {
	t.Helper()
	for _, n := range nodes {
		eventually(t, func() bool {
			st := n.core.State()
			return st != nil && !st.Placement.Configuration().Joint() && describeLayout(&st.Placement.Configuration().New) == want
		}, "%s has the zones %s (%s)", n.cfg.Name, want, ringtest.Lazy(n.membership.WaitingFor))
	}
}

// awaitZoneReport waits until a node's zone report contains a text, and returns that report.
func awaitZoneReport(t *testing.T, n *Node, text string) (report *ringadmin.ZoneReport) {
	t.Helper()
	var all string
	eventually(t, func() bool {
		var err error
		if report, err = n.Zones(within(t, testTimeout)); err != nil {
			return false
		}
		if all = strings.Join(report.Pending, "\n"); report.Unconfirmed != nil {
			all += report.Unconfirmed.Message
		}
		return strings.Contains(all, text)
	}, "%s reports %q (last: %s)", n.cfg.Name, text, ringtest.Lazy(func() string { return all }))
	return report
}

// confirmZones confirms a change, and tries again if no member answers in time.
func confirmZones(t *testing.T, n *Node, id string) (epoch uint64, err error) {
	t.Helper()
	eventually(t, func() bool {
		epoch, err = n.ConfirmZones(within(t, testTimeout), id)
		return backend.CodeOf(err) != backend.NotReady
	}, "a member answers %s", n.cfg.Name)
	return epoch, err
}

// restartInZone restarts member i of a ring with the newest version and the given zone, and waits until it
// counts toward quorums.
func restartInZone(t *testing.T, nodes []*Node, i int, zone string) {
	t.Helper()
	cfg := Config{Name: nodes[i].cfg.Name, DataDir: nodes[i].cfg.DataDir, Zone: zone}
	for _, n := range slices.Delete(slices.Clone(nodes), i, i+1) {
		cfg.Seeds = append(cfg.Seeds, n.GossipAddr())
	}
	require.NoError(t, nodes[i].Close())
	nodes[i] = openNode(t, cfg)
	eventually(t, nodes[i].core.InQuorum, "%s has rejoined", cfg.Name)
}

// TestRollingRestartAdoptsZones sets the zones of a ring, one member at a time. It then
// moves a member while another is down. With three replicas on five members, both changes move keys.
func TestRollingRestartAdoptsZones(t *testing.T) { ringtest.Virtual(t, testRollingRestartAdoptsZones) }

func testRollingRestartAdoptsZones(t *testing.T) {
	nodes := openMembers(t, 5, 5, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir, cfg.Replicas = false, t.TempDir(), 3 })
	for _, n := range nodes {
		waitReady(t, n)
	}
	keys := numberedKeys("k/", 60)
	fill(t, nodes, keys)
	for i, zone := range layoutZones(2, 2, 1) {
		restartInZone(t, nodes, i, zone)
		if i == 2 {
			awaitZoneReport(t, nodes[i], "zones are not in force yet: set zone on m3, m4")
		}
	}
	awaitLayout(t, nodes, "a:m0,m1 b:m2,m3 c:m4")
	require.EqualValues(t, 3, status(t, nodes[0]).Epoch, "one joint change adopts the zones")
	for _, key := range keys {
		eventually(t, func() bool { return ringtest.Held(t, nodes[4].core, key).Live }, "the only member of zone c has copied %s", key)
	}

	// Neither a missing zone nor another spelling moves a member.
	restartInZone(t, nodes, 1, "")
	restartInZone(t, nodes, 2, "A")
	awaitZoneReport(t, nodes[0], `m1 has no zone in its settings, and stays in zone a`)
	awaitZoneReport(t, nodes[0], `zone "A" of m2 differs only in case from zone "a", and is ignored`)

	closeAndAwaitDead(t, nodes[0], nodes[3])
	nodes = slices.Delete(nodes, 3, 4)
	restartInZone(t, nodes, 0, "c")
	awaitLayout(t, nodes, "a:m1 b:m2,m3 c:m0,m4")
	require.EqualValues(t, 5, status(t, nodes[0]).Epoch)
	for i, key := range keys {
		eventually(t, func() bool { return ringtest.Held(t, nodes[1].core, key).Live }, "the only member of zone a has copied %s", key)
		require.Equal(t, key, get(t, nodes[i%len(nodes)], key))
	}
}

// TestAdoptionWaitsForConfirmation bootstraps a ring in which one member has no zone. Once that member has
// left, the zones 2+1+1 would lower the copies from four to three.
func TestAdoptionWaitsForConfirmation(t *testing.T) {
	ringtest.Virtual(t, testAdoptionWaitsForConfirmation)
}

func testAdoptionWaitsForConfirmation(t *testing.T) {
	zones := append(layoutZones(2, 1, 1), "")
	nodes := openMembers(t, 5, 5, func(i int, cfg *Config) { cfg.Zone = zones[i] })
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	report := awaitZoneReport(t, client, "zones are not in force yet: set zone on m4")
	require.Empty(t, report.Zones)
	_, err := confirmZones(t, client, "1a2b3c4d")
	require.Equal(t, backend.Conflict, backend.CodeOf(err))
	require.ErrorContains(t, err, "no change of zones is waiting for confirmation")
	put(t, client, "k", "v")

	require.NoError(t, nodes[4].Leave(within(t, testTimeout)))
	nodes = nodes[:4]
	awaitMembers(t, append(nodes, client), "m0", "m1", "m2", "m3")
	change := awaitZoneReport(t, client, "the adoption of zones is waiting for confirmation").Unconfirmed
	require.Equal(t, []int{4, 3, 4}, []int{change.CopiesBefore, change.CopiesAfter, len(change.Moves)})
	eventually(t, func() bool { return strings.Contains(problems(t, client), change.ID) }, "the client's status shows the change")
	_, err = confirmZones(t, client, "1a2b3c4d")
	require.Equal(t, backend.Conflict, backend.CodeOf(err))
	require.EqualValues(t, 3, status(t, nodes[0]).Epoch)

	epoch, err := confirmZones(t, client, change.ID)
	require.NoError(t, err)
	require.GreaterOrEqual(t, epoch, uint64(4))
	awaitLayout(t, nodes, "a:m0,m1 b:m2 c:m3")
	require.Equal(t, "v", get(t, client, "k"))
}

// TestJoinersAreRefusedOrWait starts joiners that a ring of 3+1 must not admit by themselves.
func TestJoinersAreRefusedOrWait(t *testing.T) { ringtest.Virtual(t, testJoinersAreRefusedOrWait) }

func testJoinersAreRefusedOrWait(t *testing.T) {
	nodes := openZonedRing(t, nil, 3, 1)
	start := func(cfg Config) *Node {
		cfg.Memory, cfg.Seeds = true, []string{nodes[0].GossipAddr()}
		return openNode(t, cfg)
	}
	for want, cfg := range map[string]Config{
		`"none" cannot join: it has no zone, and the ring has the zones a, b; restart it with zone`: {Name: "none"},
		`differs only in case from the ring's zone "b"; restart it with zone set to "b"`:            {Name: "upper", Zone: "B"},
	} {
		n := start(cfg)
		eventually(t, func() bool {
			s := status(t, n)
			return strings.Contains(s.Change+s.Reason, want)
		}, "%s reports: %s", cfg.Name, want)
		require.NoError(t, n.Close())
	}

	const waits = "the join of c1 is waiting for confirmation: zones a (3), b (1), c (1) allow 3 copies of each key, and the ring has 4"
	nodes = append(nodes, start(Config{Name: "c1", Zone: "c"}))
	for _, n := range nodes {
		eventually(t, func() bool { return strings.Contains(status(t, n).Change, waits) }, "%s reports the waiting join", n.cfg.Name)
		require.EqualValues(t, 1, status(t, n).Epoch)
	}
	nodes = append(nodes, start(Config{Name: "c2", Zone: "c"}))
	awaitLayout(t, nodes, "a:m0,m1,m2 b:m3 c:c1,c2")
}

// TestLostZoneIsReapedWholeAndReturns restarts the members of a reaped zone one at a time, with their old
// data directories.
func TestLostZoneIsReapedWholeAndReturns(t *testing.T) {
	ringtest.Virtual(t, testLostZoneIsReapedWholeAndReturns)
}

func testLostZoneIsReapedWholeAndReturns(t *testing.T) {
	nodes := openZonedRing(t, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir, cfg.ReapAfter = false, t.TempDir(), 4*time.Second }, 2, 2, 1)
	keys := numberedKeys("k/", 30)
	fill(t, nodes, keys)
	lost, _ := splitByZone(nodes, "a")
	survivors := stopZone(t, nodes, "a")
	awaitLayout(t, survivors, "b:m2,m3 c:m4")
	require.EqualValues(t, 3, status(t, survivors[0]).Epoch, "the zone is reaped in one joint change")
	require.NoError(t, survivors[0].Delete(within(t, testTimeout), keys[0], backend.DeleteOptions{}))

	var back []*Instance
	for i, want := range []string{"a:m0 b:m2,m3 c:m4", "a:m0,m1 b:m2,m3 c:m4"} {
		old := lost[i].cfg
		back = append(back, startInstance(t, Config{Name: old.Name, DataDir: old.DataDir, Zone: old.Zone, Seeds: []string{survivors[0].GossipAddr()}}))
		awaitLayout(t, survivors, want)
	}
	for _, n := range nodesOf(back...) {
		require.Empty(t, get(t, n, keys[0]))
		require.Equal(t, keys[1], get(t, n, keys[1]))
	}
}

// TestFoundersMustSpellAZoneAlike checks that two spellings of one zone do not bootstrap a ring.
func TestFoundersMustSpellAZoneAlike(t *testing.T) {
	ringtest.Virtual(t, testFoundersMustSpellAZoneAlike)
}

func testFoundersMustSpellAZoneAlike(t *testing.T) {
	nodes := openMembers(t, 2, 2, func(i int, cfg *Config) { cfg.Zone = []string{"a", "A"}[i] })
	explains := func(n *Node) bool {
		return strings.Contains(status(t, n).Reason, "differ only in case; set zone to the same spelling on both")
	}
	eventually(t, func() bool { return slices.ContainsFunc(nodes, explains) }, "the founder that proposes says what to set")
	for _, n := range nodes {
		require.Nil(t, n.core.State())
	}
}
