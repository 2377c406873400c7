package chord

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

const year = 365 * 24 * time.Hour

// skewed returns a wall clock that is ahead by the given nanoseconds.
func skewed(ahead *atomic.Int64) func() time.Time {
	return func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
}

// requireRingTime writes at every node, and checks how far the stamps are ahead of the true time.
func requireRingTime(t *testing.T, nodes []*Node, ahead time.Duration) {
	t.Helper()
	for _, n := range nodes {
		require.NoError(t, backend.Update(within(t, testTimeout), n, map[string][]byte{"a": nil, "b": nil}))
		index, err := n.Put(within(t, testTimeout), "k", nil, backend.PutOptions{})
		require.NoError(t, err)
		require.WithinDuration(t, time.Now().Add(ahead), register.TimeOf(index), time.Minute, n.cfg.Name)
	}
}

// TestWrongClocks sets some clocks of a ring of three wrong, restarts one of those members, corrects the clocks,
// and restarts all. Only a majority moves the ring time, and only forward.
func TestWrongClocks(t *testing.T) {
	t.Parallel()
	rings := []struct {
		wrong      int
		off, ahead time.Duration
	}{{1, time.Hour, 0}, {2, year, year}, {1, -year, 0}, {3, time.Hour, time.Hour}, {3, -50 * year, 0}, {3, 100 * year, 0}}
	if testing.Short() {
		rings = rings[:2]
	}
	for _, c := range rings {
		ringtest.RunVirtual(t, fmt.Sprint(c.wrong, " by ", c.off), func(t *testing.T) {
			var off atomic.Int64
			nodes := openThreeOnDisk(t, func(i int, cfg *Config) {
				if i < c.wrong {
					cfg.env.Wall = skewed(&off)
				}
			})
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
			off.Store(int64(c.off))
			if c.ahead == 0 {
				requireRingTime(t, nodes, 0)
			}
			require.NoError(t, nodes[0].Close())
			nodes[0] = startAgain(t, nodes[0], nodes...)
			require.NoError(t, core.Sleep(t.Context(), 35*time.Second))
			requireRingTime(t, nodes, c.ahead)
			if c.wrong == 1 || c.off == 100*year {
				require.Contains(t, problems(t, nodes[0]), "the clock of this machine")
			}

			off.Store(0)
			requireRingTime(t, nodes, c.ahead)
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
			for i, n := range nodes {
				nodes[i] = startAgain(t, n, nodes...)
			}
			nodes = append(nodes, join(t, nodes[0], "m3")...)
			awaitMembers(t, nodes, "m0", "m1", "m2", "m3")
			client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
			requireRingTime(t, append(nodes, client), c.ahead)
			require.Empty(t, problems(t, nodes[0]))
		})
	}
}

// Members never follow a client's ring time, so a client must not get ahead of theirs.
func TestClientIgnoresBrieflyWrongClocks(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		var off atomic.Int64
		nodes := openThreeOnDisk(t, func(_ int, cfg *Config) { cfg.env.Wall = skewed(&off) })
		client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second+time.Millisecond))
		off.Store(int64(year))
		client.health.CompareClocks()
		off.Store(0)
		requireRingTime(t, append(nodes, client), 0)
	})
}

func TestClientThatIsAheadStartsOver(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, nil)
		client := startInstance(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
		first := client.Node()
		put(t, first, "k", "v")
		require.NoError(t, first.core.Clock.Resume(register.Timestamp(time.Now().Add(year))))
		_, err := first.Put(within(t, time.Second), "k", nil, backend.PutOptions{})
		require.Error(t, err)
		require.NoError(t, core.Sleep(t.Context(), 35*time.Second))
		require.ErrorContains(t, first.Err(), "ahead of the members'")
		require.NotEqual(t, first.ID(), client.ID())
		requireRingTime(t, append(nodes, client.Node()), 0)
	})
}

// Members that restart after a long downtime are behind a client only until they have compared their clocks.
func TestClientOutlastsADowntime(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, func(_ int, cfg *Config) { cfg.MaxClockDrift = 30 * time.Second })
		seeds := []string{nodes[0].GossipAddr()}
		client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: seeds, MaxClockDrift: 30 * time.Second})
		put(t, client, "k", "v")
		for _, n := range nodes {
			require.NoError(t, n.Close())
		}
		require.NoError(t, core.Sleep(t.Context(), 2*time.Minute))
		for i, n := range nodes {
			nodes[i] = startAgain(t, n, nodes...)
		}
		require.NoError(t, core.Sleep(t.Context(), 35*time.Second))
		require.NoError(t, client.Err())
		requireRingTime(t, append(nodes, client), 0)
	})
}

func TestRingFollowsAMemberThatIsAhead(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, func(int, *Config) {})
		client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[1].GossipAddr()}})
		requireRingTime(t, nodes, 0)
		require.NoError(t, nodes[0].Close())
		spoil(t, nodes[0], year)
		nodes[0] = startAgain(t, nodes[0], nodes...)
		for range 100 { // the client may notice before the other members do
			client.health.CompareClocks()
			require.NoError(t, core.Sleep(t.Context(), 20*time.Millisecond))
		}
		require.NoError(t, core.Sleep(t.Context(), 35*time.Second))
		requireRingTime(t, append(nodes, client), year)
	})
}

// spoil gives a closed member the mark that version 0.3.0 stored while its clock was ahead.
func spoil(t *testing.T, n *Node, ahead time.Duration) {
	t.Helper()
	s, err := store.Open(store.Options{Dir: n.cfg.DataDir, FS: n.cfg.env.FS})
	require.NoError(t, err)
	done := make(chan error, 1)
	s.Commit(0, []register.Write{{Seq: 1, Mark: &register.Mark{HighWater: register.Timestamp(time.Now().Add(ahead))}}}, func(_ uint64, err error) { done <- err })
	require.NoError(t, <-done)
	require.NoError(t, s.Close())
}

func TestDateBeyondTimestamps(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		n := openThreeOnDisk(t, nil)[0]
		require.NoError(t, n.Close())
		spoil(t, n, 100*year)
		_, err := Open(n.cfg)
		require.ErrorContains(t, err, "was used while the clock showed 2094")

		cfg := n.cfg
		cfg.DataDir, cfg.env.Wall = t.TempDir(), func() time.Time { return time.Now().Add(100 * year) }
		_, err = Open(cfg)
		require.ErrorContains(t, err, "timestamps end in 2090. Correct the clock")
	})
}

// TestClockSkewWithinLimit checks that skew within max_clock_drift has no visible effect.
func TestClockSkewWithinLimit(t *testing.T) { ringtest.Virtual(t, testClockSkewWithinLimit) }

func testClockSkewWithinLimit(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		cfg.env.Wall = func() time.Time { return time.Now().Add(time.Duration(i-1) * 4 * time.Minute) }
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	var last uint64
	for i := range 30 {
		index, err := nodes[i%3].Put(context.Background(), "k", []byte{byte(i)}, backend.PutOptions{})
		require.NoError(t, err)
		require.Greater(t, index, last)
		last = index
		require.Equal(t, string([]byte{byte(i)}), get(t, nodes[(i+1)%3], "k"))
	}
}

// TestJoinerWithWrongClock checks that a joiner with a skewed clock is refused with an explanation, and
// that the ring keeps working.
func TestJoinerWithWrongClock(t *testing.T) { ringtest.Virtual(t, testJoinerWithWrongClock) }

func testJoinerWithWrongClock(t *testing.T) {
	a := openRing(t, 1)[0]
	b := openNode(t, Config{Name: "b", Memory: true, Seeds: []string{a.GossipAddr()}, env: env.Env{Wall: func() time.Time { return time.Now().Add(-time.Hour) }}})
	eventually(t, func() bool { return b.core.State() != nil && strings.Contains(b.membership.WaitingFor(), "clock") }, "b reports the clock skew: %s", ringtest.Lazy(func() string { return b.membership.WaitingFor() }))
	require.Contains(t, b.membership.WaitingFor(), `the clock of "b" is 1h0m0s behind the clock of "m0"`)
	require.False(t, a.core.State().Placement.Configuration().Joint())
	put(t, a, "k", "v")
}

// TestClockSkewIsReported checks that both the skewed member and its peers report the skew.
func TestClockSkewIsReported(t *testing.T) { ringtest.Virtual(t, testClockSkewIsReported) }

func testClockSkewIsReported(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if i == 1 {
			cfg.env.Wall = func() time.Time { return time.Now().Add(-7 * time.Minute) }
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
		eventually(t, func() bool { return len(n.core.Mesh.RoutingTable()) == 2 }, "all members are connected")
		n.health.CompareClocks()
	}
	require.Contains(t, problems(t, nodes[1]), "the clock of this machine is 7m0s behind most members' clocks")
	require.Contains(t, problems(t, nodes[0]), `the clock of "m1" is 7m0s behind this node's clock`)
	put(t, nodes[1], "k", "v")
}
