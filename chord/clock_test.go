package chord

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// TestClockSkewBeyondLimit skews one member's clock by an hour. That member's writes must fail with an
// error that names the clock, while the other two keep working.
func TestClockSkewBeyondLimit(t *testing.T) {
	for name, off := range map[string]time.Duration{"ahead": time.Hour, "behind": -time.Hour} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
				if i == 1 {
					cfg.env.Wall = func() time.Time { return time.Now().Add(off) }
				}
			})
			for _, n := range nodes {
				waitReady(t, n)
			}
			var keys []string
			mine := 0
			for _, k := range numberedKeys("k/", 1000) { // six keys that it proposes itself and six that it forwards
				if own := nodes[0].core.State().Placement.Owners(k)[0].ID == nodes[1].ID(); own && mine < 6 {
					keys, mine = append(keys, k), mine+1
				} else if !own && len(keys)-mine < 6 {
					keys = append(keys, k)
				}
			}
			require.Len(t, keys, 12)
			for _, k := range keys {
				put(t, nodes[0], k, "v")
				put(t, nodes[2], k, "w")
				require.Equal(t, "w", get(t, nodes[0], k))
			}
			for _, k := range keys {
				own := nodes[0].core.State().Placement.Owners(k)[0].ID == nodes[1].ID()
				_, err := nodes[1].Put(within(t, time.Second), k, []byte("x"), backend.PutOptions{})
				if off < 0 && !own && backend.CodeOf(err) == backend.UnknownOutcome {
					continue // it forwarded the write and could not trust the reply
				}
				require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
				require.ErrorContains(t, err, "clock")
				require.ErrorContains(t, err, "max_clock_drift (10m0s)")
			}
			for _, k := range keys {
				require.Equal(t, "w", get(t, nodes[0], k), "a refused write took effect")
				put(t, nodes[2], k, "y")
				require.Equal(t, "y", get(t, nodes[0], k))
			}
			require.Equal(t, keys, listNames(t, nodes[2], backend.ListQuery{Prefix: "k/"}))
		})
	}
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

// TestBriefClockJumpDoesNotBlockJoin checks that a member whose clock was briefly an hour ahead, and that
// made promises at that time, does not block a ring change.
func TestBriefClockJumpDoesNotBlockJoin(t *testing.T) {
	ringtest.Virtual(t, testBriefClockJumpDoesNotBlockJoin)
}

func testBriefClockJumpDoesNotBlockJoin(t *testing.T) {
	var ahead atomic.Int64
	nodes := openMembers(t, 3, 3, func(i int, c *Config) {
		if i == 1 {
			c.env.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	fill(t, nodes, numberedKeys("k/", 50))
	ahead.Store(int64(time.Hour))
	_, err := nodes[1].Put(within(t, time.Second), "k", []byte("v"), backend.PutOptions{})
	require.Error(t, err, "a write with a clock an hour ahead was accepted")
	ahead.Store(0)
	d := join(t, nodes[0], "d")[0]
	awaitMembers(t, append(nodes, d), "m0", "m1", "m2", "d")
	require.Equal(t, "k/00007", get(t, d, "k/00007"))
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
		n.health.CompareClocks(t.Context())
	}
	require.Contains(t, problems(t, nodes[1]), "the clock of this machine is 7m0s behind most members' clocks; its writes are rejected once the skew exceeds 10m0s")
	require.Contains(t, problems(t, nodes[0]), `the clock of "m1" is 7m0s behind this node's clock`)
	put(t, nodes[1], "k", "v")
}
