package chord

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

const (
	day = 24 * time.Hour
	// timelineCatchUp is long enough for a member to read the ring's timeline, to advance it, and to mark a new key.
	timelineCatchUp = 2 * time.Minute
)

func putFor(t *testing.T, n *Node, key string, lifetime time.Duration) {
	t.Helper()
	_, err := n.Put(within(t, testTimeout), key, []byte("v"), backend.PutOptions{ExpiresAfter: lifetime})
	require.NoError(t, err)
}

func TestKeyOfASecondExpiresPromptly(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openRing(t, 3)
		for _, n := range nodes {
			putFor(t, n, "k", time.Second)
			<-time.After(900 * time.Millisecond)
			require.Equal(t, "v", get(t, n, "k"))
			<-time.After(500 * time.Millisecond)
			require.Empty(t, get(t, n, "k"))
		}
	})
}

// No member that sees the key expire has seen it written, or has met a member that has.
func TestLifetimeOutlastsAllMembers(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, clock := openRingWithClock(t, 1, nil)
		n := nodes[0]
		putFor(t, n, "month", 30*day)
		putFor(t, n, "rewritten", 30*day)
		for generation := range 3 {
			<-time.After(timelineCatchUp)
			clock.advance(10*day - time.Minute)
			<-time.After(timelineCatchUp / 2)
			next := openNode(t, Config{Name: fmt.Sprint("next", generation), DataDir: t.TempDir(), Seeds: []string{n.GossipAddr()}, expiryClock: clock.now})
			awaitMembers(t, []*Node{n, next}, n.cfg.Name, next.cfg.Name)
			require.NoError(t, n.Leave(within(t, testTimeout)))
			require.NoError(t, n.Close())
			n = next
		}
		<-time.After(timelineCatchUp)
		require.Equal(t, "v", get(t, n, "month"), "the key has expired early")
		putFor(t, n, "rewritten", 30*day)
		clock.advance(50 * time.Minute) // The timeline loses 42 minutes in 30 days.
		<-time.After(timelineCatchUp / 4)
		require.Empty(t, get(t, n, "month"))
		require.Equal(t, "v", get(t, n, "rewritten"))
	})
}

// A member saves no age for a key that is far from due, so this restart is as good as a crash.
func TestLongLifetimeSurvivesRestartsAndWrongClocks(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		var ahead atomic.Int64
		clock := &manualClock{}
		cfg := Config{Name: "m", DataDir: t.TempDir(), Expect: 1, expiryClock: clock.now}
		cfg.env.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		n := openNode(t, cfg)
		waitReady(t, n)
		putFor(t, n, "k", 2*day)
		<-time.After(timelineCatchUp)
		clock.advance(day)
		ahead.Store(int64(400 * day))
		<-time.After(timelineCatchUp)
		require.NoError(t, n.Close())
		n = openNode(t, cfg)
		waitReady(t, n)
		<-time.After(timelineCatchUp)
		clock.advance(day - time.Minute)
		<-time.After(timelineCatchUp)
		require.Equal(t, "v", get(t, n, "k"), "the key has expired early")
		clock.advance(10 * time.Minute)
		<-time.After(timelineCatchUp / 4)
		require.Empty(t, get(t, n, "k"))
	})
}

// The modify index of a write comes from the clock of its node, but the timeline must not take the write for an old one.
func TestKeyFromASlowClockDoesNotExpireEarly(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		const lifetime = 3 * time.Minute
		first := openRing(t, 1)[0]
		putFor(t, first, "starts the timeline", day)
		<-time.After(3 * timelineCatchUp)
		cfg := Config{Name: "slow", DataDir: t.TempDir(), Seeds: []string{first.GossipAddr()}}
		cfg.env.Wall = func() time.Time { return time.Now().Add(-4 * time.Minute) }
		slow := openNode(t, cfg)
		awaitMembers(t, []*Node{first, slow}, first.cfg.Name, "slow")
		<-time.After(2 * timelineCatchUp) // The ring change has advanced the clocks of the slow member's shards.
		keys := numberedKeys("k/", 20)
		for _, key := range keys {
			putFor(t, slow, key, lifetime)
		}
		<-time.After(lifetime - 5*time.Second)
		require.Len(t, listNames(t, first, backend.ListQuery{Prefix: "k/"}), len(keys))
		<-time.After(15 * time.Second)
		require.Empty(t, listNames(t, first, backend.ListQuery{Prefix: "k/"}))
	})
}
