package chord

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// testTimeout is how long a test waits for anything.
const testTimeout = ringtest.Timeout

// Short names for the helpers that nearly every test uses.
var (
	eventually   = ringtest.Eventually
	within       = ringtest.Within
	numberedKeys = ringtest.Keys
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// cores returns the cores of nodes, through which ringtest reaches their stores.
func cores(nodes []*Node) (all []*core.Core) {
	for _, n := range nodes {
		all = append(all, n.core)
	}
	return all
}

// withIncarnations calls f with the incarnations that n has seen of another node, and reports whether n
// knows that node.
func withIncarnations(n *Node, of ring.ID, f func(*restart.Seen)) bool {
	_, known := n.core.Peers.WithIncarnations(of.Node(), f)
	return known
}

// openRing bootstraps a ring of n in-memory members on loopback.
func openRing(t testing.TB, n int) []*Node {
	t.Helper()
	var nodes []*Node
	var seeds []string
	for i := range n {
		nodes = append(nodes, openNode(t, Config{Name: fmt.Sprintf("m%d", i), Memory: true, Expect: n, Seeds: seeds}))
		seeds = []string{nodes[0].GossipAddr()}
	}
	for _, node := range nodes {
		waitReady(t, node)
		eventually(t, node.core.State().Purged, "%s has purged the keys that it does not own", node.cfg.Name)
	}
	return nodes
}

// openNode starts a node on loopback and closes it when the test ends.
func openNode(t testing.TB, cfg Config) *Node {
	t.Helper()
	applyTestDefaults(t, &cfg)
	node, err := Open(cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		if err := node.Close(); node.Err() == nil {
			require.NoError(t, err)
		}
	})
	return node
}

// applyTestDefaults defaults a node's network and logger to the test's, and its addresses to loopback. It
// also keeps an in-memory member from being removed as soon as it stops.
func applyTestDefaults(t testing.TB, cfg *Config) {
	cfg.GossipAddr, cfg.MeshAddr = cmp.Or(cfg.GossipAddr, ringtest.LoopbackAddr()), cmp.Or(cfg.MeshAddr, "127.0.0.1:0")
	cfg.actDurable = true
	if cfg.env.Network == nil {
		cfg.env.Network = ringtest.Network(t, cfg.Name)
	}
	if cfg.Logger == nil {
		cfg.Logger = ringtest.Logger(cfg.Name)
	}
}

func waitReady(t testing.TB, n *Node) {
	t.Helper()
	select {
	case <-n.Ready():
	case <-time.After(testTimeout):
		s, _ := n.Status(context.Background())
		t.Fatalf("%s is not ready: %s", n.cfg.Name, s.Reason)
	}
}

// status returns a node's status.
func status(t testing.TB, n *Node) *ringadmin.Status {
	t.Helper()
	s, err := n.Status(context.Background())
	require.NoError(t, err)
	return s
}

// problems returns the problems in a node's status, one per line.
func problems(t testing.TB, n *Node) string {
	t.Helper()
	all := status(t, n).Problems
	if all == nil {
		return ""
	}
	return strings.Join(*all, "\n")
}

// put stores a value.
func put(t testing.TB, n *Node, key, value string) {
	t.Helper()
	_, err := n.Put(within(t, testTimeout), key, []byte(value), backend.PutOptions{})
	require.NoError(t, err)
}

// get returns a key's value, or "" if the key does not exist.
func get(t testing.TB, n *Node, key string) string {
	t.Helper()
	e, err := n.Get(within(t, testTimeout), key, backend.GetOptions{})
	require.NoError(t, err)
	if e == nil {
		return ""
	}
	return string(e.Value)
}

// fill stores each key's name as its value, concurrently and through all nodes.
func fill(t testing.TB, nodes []*Node, keys []string) {
	t.Helper()
	require.NoError(t, core.ForEach(len(keys), func(i int) error {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout) // per put, because other tests may take most of the CPU
		defer cancel()
		_, err := nodes[i%len(nodes)].Put(ctx, keys[i], []byte(keys[i]), backend.PutOptions{})
		return err
	}))
}

// openMembers starts n members with the given Expect, and does not wait for them to form a ring.
func openMembers(t testing.TB, n, expect int, change func(i int, cfg *Config)) []*Node {
	t.Helper()
	var nodes []*Node
	var seeds []string
	for i := range n {
		cfg := Config{Name: fmt.Sprintf("m%d", i), Memory: true, Expect: expect, Seeds: seeds}
		if change != nil {
			change(i, &cfg)
		}
		nodes = append(nodes, openNode(t, cfg))
		seeds = []string{nodes[0].GossipAddr()}
	}
	return nodes
}

// openRingWithLatency bootstraps a ring in virtual time whose traffic has the given one-way delay.
func openRingWithLatency(t *testing.T, n int, delay time.Duration, change func(cfg *Config)) []*Node {
	t.Helper()
	ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return delay, true })
	nodes := openMembers(t, n, n, func(_ int, cfg *Config) { change(cfg) })
	for _, node := range nodes {
		waitReady(t, node)
	}
	return nodes
}

// setOps returns the operations of a transaction that stores value under each key.
func setOps(value string, keys ...string) []backend.TxnOp {
	ops := make([]backend.TxnOp, len(keys))
	for i, key := range keys {
		ops[i] = backend.TxnOp{Verb: backend.VerbSet, Key: key, Value: []byte(value)}
	}
	return ops
}

// lockAndFence acquires a lock through an instance and raises the lock's fence.
func lockAndFence(tb testing.TB, k *Instance, key string) (backend.Lock, backend.Fence) {
	tb.Helper()
	l, err := k.Lock(context.Background(), backend.LockOptions{Key: key})
	require.NoError(tb, err)
	f := backend.FenceOf(l)
	require.NoError(tb, k.Fence(context.Background(), f))
	return l, f
}

// join starts members that join the ring of the node to.
func join(t testing.TB, to *Node, names ...string) []*Node {
	t.Helper()
	var nodes []*Node
	for _, name := range names {
		nodes = append(nodes, openNode(t, Config{Name: name, Memory: true, Seeds: []string{to.GossipAddr()}}))
	}
	return nodes
}

// awaitMembers waits until all nodes are in a final configuration with exactly these members.
func awaitMembers(t testing.TB, nodes []*Node, names ...string) {
	t.Helper()
	slices.Sort(names)
	for _, n := range nodes {
		eventually(t, func() bool {
			st := n.core.State()
			return st != nil && !st.Placement.Configuration().Joint() && slices.Equal(st.Placement.Configuration().Names(), names)
		}, "%s is in a final configuration of %v (current: %v, %s)", n.cfg.Name, names, ringtest.Lazy(func() string {
			st := n.core.State()
			if st == nil {
				return "none"
			}
			return string(st.Placement.Configuration().Encode())
		}), ringtest.Lazy(func() string { return n.membership.WaitingFor() }))
	}
}

// startRing bootstraps a ring of instances with the given names, each with its own data directory. It sets
// their ReapAfter to reap.
func startRing(t testing.TB, reap time.Duration, names ...string) (nodes []*Instance, configs []Config) {
	t.Helper()
	var seeds []string
	for _, name := range names {
		cfg := Config{Name: name, DataDir: t.TempDir(), Expect: len(names), Seeds: seeds, ReapAfter: reap}
		nodes = append(nodes, startInstance(t, cfg))
		if seeds == nil {
			seeds = []string{nodes[0].GossipAddr()}
		}
		cfg.Seeds = seeds
		configs = append(configs, cfg)
	}
	for _, n := range nodes {
		waitReady(t, n.Node())
	}
	return nodes, configs
}

// nodesOf returns the current node of each instance.
func nodesOf(instances ...*Instance) []*Node {
	var nodes []*Node
	for _, i := range instances {
		nodes = append(nodes, i.Node())
	}
	return nodes
}

// isDead reports whether n considers a member dead or departed, or does not know it.
func isDead(n *Node, id string) bool {
	members, _ := n.Members(n.core.Context())
	for _, m := range members {
		if m.ID == id {
			return m.State == "dead" || m.State == "left"
		}
	}
	return true
}

// startInstance starts an instance on loopback and closes it when the test ends.
func startInstance(t testing.TB, cfg Config) *Instance {
	t.Helper()
	applyTestDefaults(t, &cfg)
	i, err := Start(cfg)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, i.Close()) })
	return i
}

// closeAndAwaitDead closes the member gone and waits until n considers it dead.
func closeAndAwaitDead(t *testing.T, n, gone *Node) {
	t.Helper()
	id := gone.core.ID.String()
	require.NoError(t, gone.Close())
	eventually(t, func() bool { return isDead(n, id) }, "%s is detected as dead", gone.cfg.Name)
}

// listNames lists q and returns the names.
func listNames(t testing.TB, n *Node, q backend.ListQuery) []string {
	t.Helper()
	res, err := n.List(within(t, testTimeout), q)
	require.NoError(t, err)
	return res.Names()
}

// awaitRepairRound waits until every member has been compared with every other one.
func awaitRepairRound(t testing.TB, nodes []*Node) {
	t.Helper()
	for _, n := range nodes {
		ringtest.AwaitCompared(t, n.repair)
	}
}

// suspendRepair waits for a round of anti-entropy, and then suspends it until the ring changes.
func suspendRepair(t testing.TB, nodes []*Node) {
	t.Helper()
	awaitRepairRound(t, nodes)
	for _, n := range nodes {
		ringtest.SuspendRepair(t, n.repair)
	}
}

// hostAt returns the node as a host sees it.
func hostAt(t *testing.T, n *Node) *Instance {
	host := newInstance(n)
	t.Cleanup(func() { _ = host.Close() }) // the ring's own cleanup reports errors
	return host
}
