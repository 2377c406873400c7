package chord

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestRemovedMemberRejoinsAsNew checks that a dead member is removed, that its keys are fully replicated
// without it, and that it gets a new identity when it restarts.
func TestRemovedMemberRejoinsAsNew(t *testing.T) { ringtest.Virtual(t, testRemovedMemberRejoinsAsNew) }

func testRemovedMemberRejoinsAsNew(t *testing.T) {
	nodes, configs := startRing(t, time.Second, "a", "b", "c", "d")
	keys := numberedKeys("x/", 100)
	fill(t, nodesOf(nodes...), keys)
	before := nodes[3].ID()
	require.NoError(t, nodes[3].Close())
	awaitMembers(t, nodesOf(nodes[:3]...), "a", "b", "c")
	for _, key := range keys[:10] {
		loc, err := nodes[0].Locate(within(t, testTimeout), key)
		require.NoError(t, err)
		require.Len(t, loc.Owners, 3)
		for _, o := range loc.Owners {
			require.NotEqual(t, "none", o.Ballot, o.Name)
		}
	}
	configs[3].ReapAfter = time.Hour
	back := startInstance(t, configs[3])
	eventually(t, func() bool { return back.ID() != before }, "the member has a new identity")
	awaitMembers(t, nodesOf(append(nodes[:3], back)...), "a", "b", "c", "d")
	require.Equal(t, keys[0], get(t, back.Node(), keys[0]))
}

// TestWipedMemberReplacesItself checks that a member that restarts under the same name with an empty data
// directory replaces its old identity.
func TestWipedMemberReplacesItself(t *testing.T) { ringtest.Virtual(t, testWipedMemberReplacesItself) }

func testWipedMemberReplacesItself(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	keys := numberedKeys("x/", 100)
	fill(t, nodesOf(nodes...), keys)
	before := nodes[2].ID()
	require.NoError(t, nodes[2].Close())
	eventually(t, func() bool { return isDead(nodes[0].Node(), before.String()) }, "the closed member is detected as down")
	configs[2].DataDir = t.TempDir()
	configs[2].Expect = 0
	back := startInstance(t, configs[2])
	require.NotEqual(t, before, back.ID())
	eventually(t, func() bool {
		st := nodes[0].Node().core.State()
		_, old := st.Placement.Configuration().Member(before)
		return !old && len(st.Placement.Configuration().New.Members) == 3
	}, "the old identity is replaced")
	awaitMembers(t, nodesOf(append(nodes[:2], back)...), "a", "b", "c")
	for _, key := range keys {
		require.Equal(t, key, get(t, back.Node(), key))
	}
}

// TestMemberCatchesUpOnMissedRingChanges checks that a member that was down while others joined and left
// keeps its identity and follows the chain of configurations.
func TestMemberCatchesUpOnMissedRingChanges(t *testing.T) {
	ringtest.Virtual(t, testMemberCatchesUpOnMissedRingChanges)
}

func testMemberCatchesUpOnMissedRingChanges(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c", "d", "e")
	keys := numberedKeys("x/", 100)
	fill(t, nodesOf(nodes...), keys)
	id := nodes[4].ID()
	require.NoError(t, nodes[4].Close())
	more := join(t, nodes[0].Node(), "f", "g")
	awaitMembers(t, nodesOf(nodes[:4]...), "a", "b", "c", "d", "e", "f", "g")
	require.NoError(t, more[0].Leave(within(t, testTimeout)))
	for _, key := range keys[:50] {
		require.NoError(t, nodes[0].Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
	}
	back := startInstance(t, configs[4])
	awaitMembers(t, append(nodesOf(append(nodes[:4], back)...), more[1]), "a", "b", "c", "d", "e", "g")
	require.Equal(t, id, back.ID(), "the member lost its identity")
	for i, key := range keys {
		want := key
		if i < 50 {
			want = ""
		}
		require.Equal(t, want, get(t, back.Node(), key))
	}
}

// TestGapInConfigurationChain restarts a member that can reach only a newer member, which lacks the
// intermediate configurations. The restarted member must wait for a member that has them and keep its data.
func TestGapInConfigurationChain(t *testing.T) { ringtest.Virtual(t, testGapInConfigurationChain) }

func testGapInConfigurationChain(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	keys := numberedKeys("x/", 50)
	fill(t, nodesOf(nodes...), keys)
	id := nodes[2].ID()
	require.NoError(t, nodes[2].Close())
	d := join(t, nodes[0].Node(), "d")[0]
	awaitMembers(t, append(nodesOf(nodes[:2]...), d), "a", "b", "c", "d")
	e := join(t, nodes[0].Node(), "e")[0]
	awaitMembers(t, append(nodesOf(nodes[:2]...), d, e), "a", "b", "c", "d", "e")
	require.NoError(t, nodes[0].Close())
	require.NoError(t, nodes[1].Close())
	require.NoError(t, d.Close())
	configs[2].Seeds = []string{e.GossipAddr()}
	back := startInstance(t, configs[2])
	eventually(t, func() bool {
		return back.Node().core.State() != nil && back.Node().membership.WaitingFor() != ""
	}, "the restarted member notices that it is behind")
	configs[0].Seeds = []string{e.GossipAddr()}
	a := startInstance(t, configs[0])
	awaitMembers(t, append(nodesOf(a, back), e), "a", "b", "c", "d", "e")
	require.Equal(t, id, back.ID(), "the member discarded its data although another member has the chain")
	for _, key := range keys {
		require.Equal(t, key, get(t, a.Node(), key))
	}
}

// TestLeaveRefusedWhileMemberIsDown checks that a ring change does not start if the resulting quorum would
// depend on a dead member.
func TestLeaveRefusedWhileMemberIsDown(t *testing.T) {
	ringtest.Virtual(t, testLeaveRefusedWhileMemberIsDown)
}

func testLeaveRefusedWhileMemberIsDown(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	put(t, nodes[0].Node(), "k", "v")
	id := nodes[2].ID().String()
	require.NoError(t, nodes[2].Close())
	eventually(t, func() bool { return isDead(nodes[0].Node(), id) }, "the closed member is detected as down")
	err := nodes[0].Leave(within(t, 2*time.Second))
	require.ErrorContains(t, err, "these members are down: c")
	put(t, nodes[1].Node(), "k", "w")
}

// TestSecondMemberDiesWhileJoining stops a ring's second member while it copies keys, which makes the new
// quorum unreachable. The first member must roll the change back by itself.
func TestSecondMemberDiesWhileJoining(t *testing.T) {
	ringtest.Virtual(t, testSecondMemberDiesWhileJoining)
}

func testSecondMemberDiesWhileJoining(t *testing.T) {
	a := openNode(t, Config{Name: "a", Memory: true, Expect: 1})
	waitReady(t, a)
	fill(t, []*Node{a}, numberedKeys("k/", 2000))
	b := openNode(t, Config{Name: "b", Memory: true, Seeds: []string{a.GossipAddr()}, SyncRate: minRate})
	eventually(t, func() bool { return a.core.State().Placement.Configuration().Joint() }, "the join starts")
	require.NoError(t, b.Close())
	awaitMembers(t, []*Node{a}, "a")
	put(t, a, "k", "w")
}

// TestJoinerDiesAfterFinalConfigurationIsChosen writes the final configuration to the ring's register and
// stops the joiner before any member has entered it. The remaining members must enter it.
func TestJoinerDiesAfterFinalConfigurationIsChosen(t *testing.T) {
	ringtest.Virtual(t, testJoinerDiesAfterFinalConfigurationIsChosen)
}

func testJoinerDiesAfterFinalConfigurationIsChosen(t *testing.T) {
	nodes := openRing(t, 3)
	fill(t, nodes, numberedKeys("k/", 2000))
	d := openNode(t, Config{Name: "d", Memory: true, Seeds: []string{nodes[0].GossipAddr()}, SyncRate: minRate})
	for _, n := range append(nodes, d) {
		eventually(t, func() bool { st := n.core.State(); return st != nil && st.Placement.Configuration().Joint() }, "%s enters the joint configuration", n.cfg.Name)
	}
	a := nodes[0]
	res, err := a.replica.Read(within(t, testTimeout), core.RingKey, false)
	require.NoError(t, err)
	conf, index := decodeConfiguration(t, res), res.Index
	_, err = a.replica.Write(within(t, testTimeout), core.RingKey, register.Change{Kind: register.Put, Data: conf.Finish(false).Encode(), If: true, Index: index})
	require.NoError(t, err)
	require.NoError(t, d.Close())
	for _, n := range nodes {
		eventually(t, func() bool {
			c := n.core.State().Placement.Configuration()
			return c.Epoch > conf.Epoch && !c.Joint()
		}, "%s enters the final configuration: %s", n.cfg.Name, ringtest.Lazy(func() string { return n.membership.WaitingFor() }))
	}
	put(t, a, "k", "v")
}

// TestIndeterminateRingChangeIsReported checks that a member that cannot tell whether a change has finished
// reports which member it is waiting for.
func TestIndeterminateRingChangeIsReported(t *testing.T) {
	ringtest.Virtual(t, testIndeterminateRingChangeIsReported)
}

func testIndeterminateRingChangeIsReported(t *testing.T) {
	a := openRing(t, 1)[0]
	fill(t, []*Node{a}, numberedKeys("k/", 2000))
	b := openNode(t, Config{Name: "b", Memory: true, Seeds: []string{a.GossipAddr()}, SyncRate: minRate})
	eventually(t, func() bool { return a.core.State().Placement.Configuration().Joint() }, "b starts to join")
	byOld := func(c register.Change) register.Result {
		res, err := a.replica.RunOnShard(within(t, testTimeout), core.RingKey, func(shard *register.Shard, now register.Now, token uint64) {
			shard.SubmitByOld(now, token, core.RingKey, c, testTimeout)
		})
		require.NoError(t, err)
		return res
	}
	res := byOld(register.Change{Kind: register.Identity})
	byOld(register.Change{Kind: register.Put, Data: decodeConfiguration(t, res).Finish(false).Encode(), If: true, Index: res.Index})
	require.NoError(t, b.Close())
	require.Eventually(t, func() bool { return strings.Contains(a.membership.WaitingFor(), "has ended without b") }, 3*testTimeout, 50*time.Millisecond, "%s", ringtest.Lazy(func() string { return a.membership.WaitingFor() }))
}

// decodeConfiguration decodes the value of the ring's register.
func decodeConfiguration(t *testing.T, res register.Result) *ring.Configuration {
	t.Helper()
	conf, err := ring.DecodeConfiguration(res.Value.Data)
	require.NoError(t, err)
	return conf
}

// TestInMemoryMemberIsRemovedPromptly checks that a stopped in-memory member, which can never return, is
// removed at once, so that the ring survives the next failure.
func TestInMemoryMemberIsRemovedPromptly(t *testing.T) {
	ringtest.Virtual(t, testInMemoryMemberIsRemovedPromptly)
}

func testInMemoryMemberIsRemovedPromptly(t *testing.T) {
	var nodes []*Node
	for i := range 3 {
		cfg := Config{Name: fmt.Sprint("m", i), DataDir: t.TempDir(), Expect: 3}
		if i > 0 {
			cfg.Seeds = []string{nodes[0].GossipAddr()}
		}
		nodes = append(nodes, openNode(t, cfg))
	}
	for _, n := range nodes {
		waitReady(t, n)
	}
	trial := Config{Name: "trial", Memory: true, Seeds: []string{nodes[0].GossipAddr()}}
	applyTestDefaults(t, &trial)
	trial.actDurable = false
	guest, err := Open(trial)
	require.NoError(t, err)
	eventually(t, func() bool { return status(t, nodes[0]).Members == 4 }, "the new member joins")
	require.NoError(t, guest.Close()) // the other members see a crash
	eventually(t, func() bool { return status(t, nodes[0]).Members == 3 && status(t, nodes[0]).Epoch%2 == 1 }, "the in-memory member is removed")
	require.NoError(t, nodes[2].Close())
	put(t, nodes[0], "k", "v")
	eventually(t, func() bool { s := status(t, nodes[0]); return s.MayFail != nil && *s.MayFail == 0 }, "the failure tolerance is 0")
	require.Contains(t, problems(t, nodes[0]), "members down: m2. Restart them")
}
