package chord

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// TestGrowAndShrink grows a ring from one member to eight and shrinks it to three. All keys must be
// readable after each step.
func TestGrowAndShrink(t *testing.T) { ringtest.Virtual(t, testGrowAndShrink) }

func testGrowAndShrink(t *testing.T) {
	nodes := openRing(t, 1)
	keys := numberedKeys("grow/", 300)
	fill(t, nodes, keys)
	check := func() {
		t.Helper()
		ctx := within(t, testTimeout)
		for i, key := range keys {
			e, err := nodes[i%len(nodes)].Get(ctx, key, backend.GetOptions{})
			require.NoError(t, err)
			require.NotNil(t, e, key)
			require.Equal(t, key, string(e.Value))
		}
		page, err := nodes[len(nodes)-1].List(ctx, backend.ListQuery{Prefix: "grow/"})
		require.NoError(t, err)
		require.Len(t, page.Items, len(keys))
	}
	names := []string{"m0"}
	for _, more := range [][]string{{"m1", "m2"}, {"m3", "m4"}, {"m5", "m6", "m7"}} {
		began := time.Now()
		nodes = append(nodes, join(t, nodes[0], more...)...)
		names = append(names, more...)
		awaitMembers(t, nodes, names...)
		t.Logf("%d members after %v", len(nodes), time.Since(began).Round(time.Millisecond))
		check()
	}
	for _, n := range nodes[3:] {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		began := time.Now()
		require.NoError(t, n.Leave(ctx))
		cancel()
		t.Logf("%s left after %v", n.cfg.Name, time.Since(began).Round(time.Millisecond))
		require.NoError(t, n.Close())
	}
	nodes = nodes[:3]
	awaitMembers(t, nodes, "m0", "m1", "m2")
	check()
	for _, key := range keys {
		loc, err := nodes[0].Locate(within(t, testTimeout), key)
		require.NoError(t, err)
		for _, o := range loc.Owners {
			require.NotEqual(t, "none", o.Ballot, fmt.Sprintf("%s at %s", key, o.Name))
		}
	}
}

// convergeTimeout is how long concurrent joiners may take to form one ring. They need about a second on two
// idle cores, and several times as long while other tests run.
const convergeTimeout = 2 * time.Minute

// TestConcurrentJoins checks that members that join at the same time all converge on one final
// configuration, and that the ring then serves requests.
func TestConcurrentJoins(t *testing.T) { ringtest.Virtual(t, testConcurrentJoins) }

func testConcurrentJoins(t *testing.T) {
	began := time.Now()
	var nodes []*Node
	var names, seeds []string
	for i := range concurrentJoiners {
		names = append(names, fmt.Sprintf("m%d", i))
		// With this many members on one machine, five pings per second would leave no CPU for joining.
		cfg := Config{Name: names[i], Memory: true, Seeds: seeds, GossipProfile: "lan"}
		if i == 0 {
			cfg.Expect = 1
		}
		nodes = append(nodes, openNode(t, cfg))
		if i == 0 {
			waitReady(t, nodes[0])
			seeds = []string{nodes[0].GossipAddr()}
		}
	}
	t.Logf("%d members started after %v", concurrentJoiners, time.Since(began).Round(time.Millisecond))
	slices.Sort(names)
	var behind error
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(convergeTimeout); ; {
		if behind = checkConverged(nodes, names); behind == nil {
			break
		}
		select {
		case <-tick.C:
		case <-end:
			t.Fatalf("the ring did not converge within %v: %v", convergeTimeout, behind)
		}
	}
	t.Logf("one final configuration after %v, at epoch %d", time.Since(began).Round(time.Millisecond), status(t, nodes[0]).Epoch)

	keys := numberedKeys("crowd/", 200)
	fill(t, nodes, keys)
	for i, key := range keys {
		require.Equal(t, key, get(t, nodes[(i+1)%len(nodes)], key))
	}
	for _, n := range nodes {
		require.Equal(t, status(t, nodes[0]).Epoch, status(t, n).Epoch, n.cfg.Name)
	}
}

// checkConverged returns an error for the first node that is not in a final configuration with exactly
// these members.
func checkConverged(nodes []*Node, names []string) error {
	for _, n := range nodes {
		st := n.core.State()
		if st == nil {
			return fmt.Errorf("%s has no ring yet", n.cfg.Name)
		}
		conf := st.Placement.Configuration()
		if conf.Joint() || !slices.Equal(conf.Names(), names) {
			return fmt.Errorf("%s is at epoch %d (joint: %v) with %d members; %s", n.cfg.Name, conf.Epoch, conf.Joint(), len(conf.New.Members), n.membership.WaitingFor())
		}
	}
	return nil
}

// TestCopyResumesAfterRestart checks that a joiner that restarts while it copies keys resumes where it
// stopped.
func TestCopyResumesAfterRestart(t *testing.T) { ringtest.Virtual(t, testCopyResumesAfterRestart) }

func testCopyResumesAfterRestart(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	keys := numberedKeys("x/", 4000)
	fill(t, nodesOf(nodes...), keys)
	cfg := configs[2]
	cfg.Name, cfg.DataDir, cfg.Expect, cfg.SyncRate = "d", t.TempDir(), 0, 100<<10
	d := startInstance(t, cfg)
	eventually(t, func() bool {
		kept, err := d.Node().core.Store.CopyProgress()
		return err == nil && kept.After > keys[len(keys)/10]
	}, "the joiner records its copy progress")
	require.NoError(t, d.Close())
	copied := &copyLog{}
	log := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})
	log.RegisterSink(copied)
	cfg.SyncRate, cfg.Logger = 0, log
	d = startInstance(t, cfg)
	awaitMembers(t, nodesOf(append(nodes, d)...), "a", "b", "c", "d")
	eventually(t, func() bool { return copied.keys.Load() > 0 }, "the joiner logs the number of copied keys")
	require.Less(t, copied.keys.Load(), uint64(len(keys)*9/10), "the copy restarted from the beginning")
	for _, n := range nodes[:2] {
		require.NoError(t, n.Close()) // d must also have the keys that it copied before the restart
	}
	require.True(t, ringtest.Held(t, d.Node().core, keys[0]).Live)
	require.True(t, ringtest.Held(t, d.Node().core, keys[len(keys)-1]).Live)
}

// copyLog records the number of keys in the line that a member logs when it has finished copying.
type copyLog struct{ keys atomic.Uint64 }

func (l *copyLog) Accept(_ string, _ hclog.Level, _ string, args ...any) {
	if i := slices.Index(args, any("keys")); i >= 0 && slices.Contains(args, any("took")) {
		l.keys.Store(args[i+1].(uint64))
	}
}

// TestFollowerRetriesAfterLostReply covers a relayed reply that is lost just after a partition heals. A
// node that is behind serves nothing, so it must retry soon. It must also use a longer timeout, because the
// link may be slow.
func TestFollowerRetriesAfterLostReply(t *testing.T) {
	ringtest.Virtual(t, testFollowerRetriesAfterLostReply)
}

func testFollowerRetriesAfterLostReply(t *testing.T) {
	n := openNode(t, Config{Name: "a", Memory: true, Expect: 1})
	waitReady(t, n)
	conf, id := n.core.State().Placement.Configuration(), ring.NodeID([]byte("ahead"))
	ahead, err := mesh.New(mesh.Config{
		ID: id, Name: "ahead", Role: mesh.RoleMember, RingID: conf.RingID, Epoch: conf.Epoch,
		Level: ring.Level, RingLevel: conf.Level, BindAddr: "127.0.0.1:0", Env: n.cfg.env,
	})
	require.NoError(t, err)
	defer ahead.Close()
	timeout := make(chan time.Duration, 64)
	ahead.HandleCall(core.CallChain, func(ctx context.Context, _ ring.Node, _ mesh.Decoder) (any, error) {
		deadline, _ := ctx.Deadline()
		timeout <- time.Until(deadline)
		n.membership.OnBehind([]ring.Node{id.Node()})
		<-ctx.Done()
		return nil, ctx.Err()
	})
	require.NoError(t, ahead.Start())
	n.core.Mesh.HandlePeers([]mesh.Peer{{ID: id, Name: "ahead", Addr: ahead.Advertised(), Role: mesh.RoleMember, RingID: conf.RingID, Epoch: conf.Epoch}})
	eventually(t, func() bool { return n.core.Mesh.Connected(id.Node()) }, "the nodes are connected")

	n.membership.OnBehind([]ring.Node{id.Node()})
	require.LessOrEqual(t, <-timeout, core.MemberTimeout)
	eventually(t, func() bool { return len(timeout) > 0 && <-timeout > core.MemberTimeout }, "the follower retries with a longer timeout")
}

// TestClientFollowsRingChanges checks that a client switches to each new configuration.
func TestClientFollowsRingChanges(t *testing.T) { ringtest.Virtual(t, testClientFollowsRingChanges) }

func testClientFollowsRingChanges(t *testing.T) {
	nodes := openRing(t, 1)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	nodes = append(nodes, join(t, nodes[0], "m1", "m2")...)
	awaitMembers(t, append(nodes, client), "m0", "m1", "m2")
	put(t, client, "k", "v")
	require.NoError(t, nodes[0].Leave(within(t, testTimeout)))
	require.NoError(t, nodes[0].Close())
	awaitMembers(t, append(nodes[1:], client), "m1", "m2")
	require.Equal(t, "v", get(t, client, "k"))
	require.Equal(t, backend.Invalid, backend.CodeOf(client.Leave(within(t, testTimeout))))
}

// TestConcurrentLeaves checks that several members can leave at the same time without stalling reads on any
// node.
func TestConcurrentLeaves(t *testing.T) { ringtest.Virtual(t, testConcurrentLeaves) }

func testConcurrentLeaves(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c", "d", "e", "f")
	put(t, nodes[0].Node(), "k", "v")
	ctx, stop := context.WithCancel(within(t, testTimeout))
	var readers, leavers sync.WaitGroup
	for _, n := range nodesOf(nodes...) {
		readers.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				if _, err := n.Get(ctx, "k", backend.GetOptions{}); err != nil && ctx.Err() == nil {
					t.Errorf("%s: %v", n.cfg.Name, err)
				}
				if took := time.Since(began); took > 3*time.Second {
					t.Errorf("a read on %s stalled for %v", n.cfg.Name, took)
				}
			}
		})
	}
	for _, n := range nodesOf(nodes[3:]...) {
		leavers.Go(func() {
			if err := n.Leave(ctx); err != nil {
				t.Errorf("%s: %v", n.cfg.Name, err)
			}
		})
	}
	leavers.Wait()
	stop()
	readers.Wait()
}

// All members leave, and each stops as soon as Leave returns. The last one keeps the keys.
func TestAllMembersLeave(t *testing.T) {
	for _, test := range []struct {
		members int
		stagger time.Duration
	}{{2, 0}, {2, 30 * time.Millisecond}, {3, 0}, {3, 100 * time.Millisecond}, {5, 0}} {
		ringtest.RunVirtual(t, fmt.Sprint(test.members, " members, ", test.stagger, " apart"), func(t *testing.T) {
			nodes, configs := startRing(t, time.Hour, []string{"a", "b", "c", "d", "e"}[:test.members]...)
			put(t, nodes[0].Node(), "k", "v")
			results := make([]error, len(nodes))
			var stopping sync.WaitGroup
			for i, n := range nodes {
				stopping.Go(func() {
					<-time.After(time.Duration(i) * test.stagger)
					results[i] = n.Leave(within(t, time.Minute))
					assert.NoError(t, n.Close())
				})
			}
			stopping.Wait()

			var last []Config
			for i, err := range results {
				if err != nil {
					require.ErrorContains(t, err, "this is the only member")
					last = append(last, configs[i])
				}
			}
			require.Len(t, last, 1)
			restarted := startInstance(t, last[0]).Node()
			waitReady(t, restarted)
			require.Equal(t, "v", get(t, restarted, "k"))
		})
	}
}

// A member that could not leave because it became the last one stays when others join.
func TestLastMemberForgetsItsLeave(t *testing.T) { ringtest.Virtual(t, testLastMemberForgetsItsLeave) }

func testLastMemberForgetsItsLeave(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b")
	var leavers sync.WaitGroup
	for _, n := range nodes {
		leavers.Go(func() { _ = n.Leave(within(t, time.Minute)) }) // One of them fails.
	}
	leavers.Wait()
	last := nodes[0].Node()
	if nodes[0].Left() {
		last = nodes[1].Node()
	}
	all := append(join(t, last, "c"), last)
	<-time.After(time.Minute)
	awaitMembers(t, all, last.cfg.Name, "c")
}
