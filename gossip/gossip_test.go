package gossip

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/virtual"
)

func TestFiveNodesJoinThroughOneSeed(t *testing.T) {
	peers := startFive(t)
	t.Logf("converged after %s", waitConverged(t, 10*time.Second, peers...))
	members := peers[3].Members()
	require.Len(t, members, 5)
	for i, n := range members {
		p := peers[i].Self()
		require.Equal(t, p, n, "sorted by name, with each node's own metadata")
	}
	require.Subset(t, []State{Alive, Suspect}, peers[0].seen("n4"))
	require.Empty(t, peers[0].seen("n0"), "no events for the node itself")
}

func TestKilledIsSuspectThenDead(t *testing.T) { virtual.Test(t, testKilledIsSuspectThenDead) }

func testKilledIsSuspectThenDead(t *testing.T) {
	peers := startFive(t)
	waitConverged(t, 10*time.Second, peers...)
	require.NoError(t, peers[4].Close())
	suspect := eventually(t, 5*time.Second, "suspect", func() bool {
		return peers[0].states()["n4"] != Alive
	})
	dead := eventually(t, 15*time.Second, "dead", func() bool {
		return !slices.ContainsFunc(peers[:4], func(p *peer) bool { return p.states()["n4"] != Dead })
	})
	t.Logf("suspect after %s, dead everywhere %s later", suspect, dead)
	eventually(t, time.Second, "told", func() bool {
		seen := peers[0].seen("n4") // may be suspected more than once on a busy machine
		return len(seen) > 2 && slices.Equal([]State{Alive, Suspect}, seen[:2]) && slices.Equal([]State{Suspect, Dead}, seen[len(seen)-2:])
	})
	for i := 1; i < 4; i++ {
		require.Contains(t, []State{Alive, Suspect}, peers[0].states()[fmt.Sprintf("n%d", i)])
	}
}

func TestLeaveIsSeenAsLeft(t *testing.T) { virtual.Test(t, testLeaveIsSeenAsLeft) }

func testLeaveIsSeenAsLeft(t *testing.T) {
	peers := startFive(t)
	waitConverged(t, 10*time.Second, peers...)
	require.NoError(t, peers[4].Leave(5*time.Second))
	require.Equal(t, Left, peers[4].Self().State)
	require.NoError(t, peers[4].Leave(time.Second), "again")
	require.NoError(t, peers[4].Close())
	require.Error(t, peers[4].Leave(time.Second))
	_, err := peers[4].Join([]string{peers[0].Self().GossipAddr})
	require.Error(t, err)
	eventually(t, 10*time.Second, "left", func() bool {
		return !slices.ContainsFunc(peers[:4], func(p *peer) bool { return p.states()["n4"] != Left })
	})
	for _, p := range peers[:4] {
		addrs, alone := func() ([]string, bool) {
			p.Gossip.mu.Lock()
			defer p.Gossip.mu.Unlock()
			return p.rejoinTargets()
		}()
		require.Contains(t, addrs, peers[4].Self().GossipAddr, "it may come back with an empty directory")
		require.False(t, alone)
	}
}

func TestRestartIsBackAtOnce(t *testing.T) {
	for _, same := range []bool{true, false} {
		virtual.Run(t, fmt.Sprintf("same address %t", same), func(t *testing.T) {
			a := start(t, testConfig("a"))
			b := start(t, testConfig("b", a))
			c := start(t, testConfig("c", a))
			waitConverged(t, 10*time.Second, a, b, c)
			old := b.Self()
			require.NoError(t, b.Close())
			conf := testConfig("b", a)
			conf.Boot = 2
			if same {
				conf.BindAddr = old.GossipAddr
			}
			b = start(t, conf)
			back := func(p *peer) bool {
				return slices.ContainsFunc(p.Members(), func(n Node) bool {
					return n.ID == old.ID && n.Boot == 2 && n.State == Alive && n.GossipAddr == b.Self().GossipAddr
				})
			}
			took := eventually(t, 2*time.Second, "back", func() bool { return back(a) && back(c) })
			t.Logf("back after %s", took)
			waitConverged(t, 2*time.Second, a, b, c)
			// The death of the previous incarnation must not affect this one.
			eventually(t, 15*time.Second, "the previous incarnation is declared dead", func() bool { return a.list.Load().NumMembers() == 3 })
			waitConverged(t, time.Second, a, b, c)
			require.NotContains(t, a.seen("b"), Dead)
			require.Empty(t, b.Conflict())
		})
	}
}

func TestPartitionHeals(t *testing.T) { virtual.Test(t, testPartitionHeals) }

func testPartitionHeals(t *testing.T) {
	var cuts []*partitioner
	over := func(w *transport) memberlist.NodeAwareTransport {
		c := &partitioner{transport: w}
		cuts = append(cuts, c)
		return c
	}
	a := startOver(t, testConfig("a"), over)
	peers := []*peer{a}
	for _, name := range []string{"b", "c", "d"} {
		peers = append(peers, startOver(t, testConfig(name, a), over))
	}
	waitConverged(t, 10*time.Second, peers...)
	half := func(i int) int { return i / 2 } // a and b on one side, c and d on the other
	for i, c := range cuts {
		c.set(func(addr string) bool {
			j := slices.IndexFunc(peers, func(p *peer) bool { return p.Self().GossipAddr == addr })
			return half(i) != half(j)
		})
	}
	eventually(t, 30*time.Second, "each side considers the other dead", func() bool {
		return a.states()["c"] == Dead && a.states()["d"] == Dead && a.states()["b"] == Alive &&
			peers[3].states()["a"] == Dead && peers[3].states()["b"] == Dead && peers[3].states()["c"] == Alive
	})
	for _, c := range cuts {
		c.set(nil)
	}
	t.Logf("healed after %s", waitConverged(t, 20*time.Second, peers...))
}

func TestIsolatedNodeFindsSeedThatStartsLater(t *testing.T) {
	addr, err := process.FreeAddr()
	require.NoError(t, err)
	l, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	c := testConfig("early")
	c.Seeds = []string{addr}
	early := start(t, c)
	require.NoError(t, l.Close())
	c = testConfig("late")
	c.BindAddr = addr
	late := start(t, c)
	waitConverged(t, 10*time.Second, early, late)
}

func TestNewErrors(t *testing.T) {
	taken := start(t, testConfig("taken"))
	addr := taken.Self().GossipAddr
	long := strings.Repeat("x", 300)
	for want, f := range map[string]func(*Config){
		"gossip address " + addr + " is in use":        func(c *Config) { c.BindAddr = addr },
		"missing port":                                 func(c *Config) { c.BindAddr = "127.0.0.1" },
		"missing host":                                 func(c *Config) { c.BindAddr = ":7946" },
		"every interface":                              func(c *Config) { c.BindAddr = "0.0.0.0:0" },
		"gossip key has 5 bytes":                       func(c *Config) { c.Keys = [][]byte{[]byte("short")} },
		`gossip profile "moon"`:                        func(c *Config) { c.Profile = "moon" },
		`seed "nowhere"`:                               func(c *Config) { c.Seeds = []string{"nowhere"} },
		"cannot connect to port 0":                     func(c *Config) { c.Seeds = []string{"127.0.0.1:0"} },
		"rejoin interval -1s":                          func(c *Config) { c.RejoinInterval = -time.Second },
		"name has 300 bytes, the limit is 64":          func(c *Config) { c.Name = long },
		"mesh address has 300 bytes, the limit is 150": func(c *Config) { c.MeshAddr = long },
		"no name":                func(c *Config) { c.Name = "" },
		"no valid ID":            func(c *Config) { c.ID = ring.ID{} },
		`role "leader"`:          func(c *Config) { c.Role = "leader" },
		"expect 1025":            func(c *Config) { c.Expect = 1025 },
		`ring ID "abc"`:          func(c *Config) { c.RingID = "abc" },
		"epoch 3 without a ring": func(c *Config) { c.Epoch = 3 },
	} {
		c := testConfig("wrong")
		f(&c)
		g, err := New(c)
		require.ErrorContains(t, err, want)
		require.Nil(t, g)
	}
	require.ErrorContains(t, taken.SetMeshAddr(long), "mesh address has 300 bytes")
	require.ErrorContains(t, taken.SetRing("abc", 1), `ring ID "abc"`)
}

func TestChangesSpread(t *testing.T) { virtual.Test(t, testChangesSpread) }

func testChangesSpread(t *testing.T) {
	a := start(t, testConfig("a"))
	b := start(t, testConfig("b", a))
	waitConverged(t, 10*time.Second, a, b)
	require.NoError(t, b.SetMeshAddr("127.0.0.1:7947"))
	require.NoError(t, b.SetHTTPAddr("127.0.0.1:8500"))
	require.NoError(t, b.SetRing("", 0), "changes nothing")
	require.NoError(t, b.SetRing(ringA, 7))
	eventually(t, 5*time.Second, "the change arrives", func() bool {
		return slices.Contains(a.Members(), b.Self())
	})
	require.Equal(t, "127.0.0.1:7947", b.Self().MeshAddr)
	require.Equal(t, uint64(7), b.Self().Epoch)
	eventually(t, time.Second, "a has adopted the ring", func() bool { return a.Self().RingID == ringA })
	require.Zero(t, a.Self().Epoch, "a has no configuration yet")
}

func TestKeys(t *testing.T) {
	with := func(name string, key byte, seeds ...*peer) Config {
		c := testConfig(name, seeds...)
		if key != 0 {
			c.Keys = [][]byte{bytes.Repeat([]byte{key}, 32)}
		}
		return c
	}
	a := start(t, with("a", 1))
	b := start(t, with("b", 1, a))
	waitConverged(t, 10*time.Second, a, b)
	for _, key := range []byte{0, 2} {
		c := start(t, with(fmt.Sprintf("c%d", key), key))
		n, err := c.Join([]string{a.Self().GossipAddr, c.Self().GossipAddr}) // The name of a service resolves to both.
		require.Zero(t, n)
		require.ErrorContains(t, err, "the gossip keys differ")
		require.Len(t, c.Members(), 1)
	}
	require.Len(t, a.Members(), 2)
}

// TestKeyRotation rotates the key in three rounds of restarts: all nodes first accept the new key, then
// encrypt with it, and finally drop the old one. Nodes that are one round apart must understand each other.
func TestKeyRotation(t *testing.T) {
	old, next := bytes.Repeat([]byte{1}, 32), bytes.Repeat([]byte{2}, 16)
	rounds := [][][]byte{{old}, {old, next}, {next, old}, {next}}
	for i, round := range rounds[1:] {
		a, b := testConfig("a"), testConfig("b")
		a.Keys = rounds[i]
		behind := start(t, a)
		b.Keys, b.Seeds = round, []string{behind.Self().GossipAddr}
		waitConverged(t, 10*time.Second, behind, start(t, b))
	}
}

func TestThirtyNodesConverge(t *testing.T) { virtual.Test(t, testThirtyNodesConverge) }

func testThirtyNodesConverge(t *testing.T) {
	// The local profile expects a response within 100 ms. Thirty nodes under the race detector on two busy
	// cores cannot meet that, and would declare each other dead.
	lan := func(name string, seeds ...*peer) Config {
		c := testConfig(name, seeds...)
		c.Profile = "lan"
		return c
	}
	peers := []*peer{start(t, lan("n00"))}
	for i := 1; i < 30; i++ {
		peers = append(peers, start(t, lan(fmt.Sprintf("n%02d", i), peers[0])))
	}
	// On a busy machine, some node is always late to respond and therefore suspect.
	took := eventually(t, 60*time.Second, "every node knows all others", func() bool {
		return !slices.ContainsFunc(peers, func(p *peer) bool {
			p.Gossip.mu.Lock()
			defer p.Gossip.mu.Unlock()
			return p.table.liveCount() != len(peers)-1
		})
	})
	t.Logf("30 nodes converged after %s", took)
}
