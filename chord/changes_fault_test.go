package chord

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// feedFollower follows the change feed of the prefix "app/".
type feedFollower struct {
	t      *testing.T
	cursor backend.Cursor
}

// followFeed gets a first cursor at n.
func followFeed(t *testing.T, n *Node) *feedFollower {
	t.Helper()
	f := &feedFollower{t: t}
	require.Empty(t, f.catchUp(n))
	return f
}

// call calls Changes once, and keeps the cursor.
func (f *feedFollower) call(n *Node, timeout time.Duration) (*backend.ChangesResult, error) {
	res, err := n.Changes(within(f.t, timeout), backend.ChangesQuery{Prefix: "app/", Cursor: f.cursor})
	if err == nil {
		f.cursor = res.Cursor
	}
	return res, err
}

// catchUp calls Changes at n until a result is complete, and returns the reported keys.
func (f *feedFollower) catchUp(n *Node) []string {
	f.t.Helper()
	keys := map[string]bool{}
	eventually(f.t, func() bool {
		res, err := f.call(n, testTimeout)
		require.NoError(f.t, err)
		for _, key := range res.Keys {
			keys[key] = true
		}
		return !res.More
	}, "a result at %s is complete", n.cfg.Name)
	return slices.Sorted(maps.Keys(keys))
}

// expect checks that the next complete result at n reports the changed keys, and that the feed then falls
// quiet.
func (f *feedFollower) expect(n *Node, changed ...string) {
	f.t.Helper()
	require.Subset(f.t, f.catchUp(n), changed)
	eventually(f.t, func() bool { return len(f.catchUp(n)) == 0 }, "the feed at %s falls quiet", n.cfg.Name)
}

// expectTooOld checks that n rejects the cursor, and that a new cursor works.
func (f *feedFollower) expectTooOld(n *Node) {
	f.t.Helper()
	_, err := f.call(n, testTimeout)
	require.Equal(f.t, backend.TooOld, backend.CodeOf(err), "error: %v", err)
	*f = *followFeed(f.t, n)
	put(f.t, n, "app/after", "v")
	f.expect(n, "app/after")
}

// openDurableRing bootstraps three members with data directories, and returns their configurations too.
func openDurableRing(t *testing.T) (nodes []*Node, configs []Config) {
	t.Helper()
	nodes = openMembers(t, 3, 3, func(_ int, cfg *Config) {
		cfg.Memory, cfg.DataDir, cfg.ReapAfter = false, t.TempDir(), time.Hour
		configs = append(configs, *cfg)
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	return nodes, configs
}

func TestFeedResumesAtAnyNode(t *testing.T) { ringtest.Virtual(t, testFeedResumesAtAnyNode) }

func testFeedResumesAtAnyNode(t *testing.T) {
	nodes := openRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}})
	waitReady(t, client)
	nodes = append(nodes, client)
	f := followFeed(t, client)
	first := *f
	var all []string
	for i, n := range nodes {
		keys := numberedKeys(fmt.Sprintf("app/%d/", i), 3)
		writer := nodes[(i+1)%len(nodes)]
		put(t, writer, keys[0], "v")
		_, err := writer.Txn(within(t, testTimeout), setOps("v", keys[1], keys[2], "other"))
		require.NoError(t, err)
		f.expect(n, keys...)
		all = append(all, keys...)
	}
	require.Equal(t, all, first.catchUp(nodes[1]), "the first cursor can be used again")
}

func TestFeedSurvivesRestartOfAllMembers(t *testing.T) {
	ringtest.Virtual(t, testFeedSurvivesRestartOfAllMembers)
}

func testFeedSurvivesRestartOfAllMembers(t *testing.T) {
	nodes, configs := openDurableRing(t)
	f := followFeed(t, nodes[0])
	put(t, nodes[0], "app/before", "v")
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
	for i, cfg := range configs {
		if i > 0 {
			cfg.Seeds = []string{nodes[0].GossipAddr()}
		}
		nodes[i] = openNode(t, cfg)
	}
	for _, n := range nodes {
		waitReady(t, n)
	}
	put(t, nodes[1], "app/after", "v")
	require.Equal(t, []string{"app/after", "app/before"}, f.catchUp(nodes[2]))
}

// TestFeedWithSilentMembers makes m2 unreachable and then m1 too, and brings back only m2, which has missed
// changes.
func TestFeedWithSilentMembers(t *testing.T) { ringtest.Virtual(t, testFeedWithSilentMembers) }

func testFeedWithSilentMembers(t *testing.T) {
	nodes, configs := openDurableRing(t)
	f := followFeed(t, nodes[0])
	blackhole(t, nodes[2])
	put(t, nodes[0], "app/1", "v")
	f.expect(nodes[1], "app/1")

	put(t, nodes[1], "app/2", "v")
	blackhole(t, nodes[1])
	_, err := f.call(nodes[0], 300*time.Millisecond)
	require.Equal(t, backend.NoQuorum, backend.CodeOf(err), "error: %v", err)

	configs[2].Seeds = []string{nodes[0].GossipAddr()}
	back := openNode(t, configs[2])
	waitReady(t, back)
	f.expect(back, "app/2")
}

// TestFeedOutlivesAllMembers replaces the members one at a time. A reader that keeps calling misses nothing,
// and one that sleeps gets TooOld.
func TestFeedOutlivesAllMembers(t *testing.T) { ringtest.Virtual(t, testFeedOutlivesAllMembers) }

func testFeedOutlivesAllMembers(t *testing.T) {
	nodes, names := openRing(t, 3), []string{"m0", "m1", "m2"}
	awake, asleep := followFeed(t, nodes[0]), followFeed(t, nodes[0])
	for _, name := range []string{"m3", "m4", "m5"} {
		put(t, nodes[0], "app/before "+name, "v")
		nodes, names = append(nodes, join(t, nodes[1], name)...), append(names, name)
		awaitMembers(t, nodes, names...)
		awake.expect(nodes[3], "app/before "+name)

		put(t, nodes[3], "app/with "+name, "v")
		require.NoError(t, nodes[0].Leave(within(t, testTimeout)))
		require.NoError(t, nodes[0].Close())
		nodes, names = nodes[1:], names[1:]
		awaitMembers(t, nodes, names...)
		awake.expect(nodes[0], "app/with "+name)
	}
	asleep.expectTooOld(nodes[0])
}

func TestFeedFollowsGrowthFromOneMember(t *testing.T) {
	ringtest.Virtual(t, testFeedFollowsGrowthFromOneMember)
}

func testFeedFollowsGrowthFromOneMember(t *testing.T) {
	nodes := openRing(t, 1)
	f := followFeed(t, nodes[0])
	put(t, nodes[0], "app/alone", "v")
	nodes = append(nodes, join(t, nodes[0], "m1", "m2")...)
	awaitMembers(t, nodes, "m0", "m1", "m2")
	f.expect(nodes[1], "app/alone")
	require.NoError(t, nodes[0].Close())
	put(t, nodes[1], "app/without the founder", "v")
	f.expect(nodes[2], "app/without the founder")
}

func TestFeedWithoutLargestZone(t *testing.T) { ringtest.Virtual(t, testFeedWithoutLargestZone) }

func testFeedWithoutLargestZone(t *testing.T) {
	nodes := openZonedRing(t, nil, 3, 2, 2)
	f := followFeed(t, nodes[0])
	keys := numberedKeys("app/", 40)
	fill(t, nodes, keys[:20])
	survivors := stopZone(t, nodes, "a")
	fill(t, survivors, keys[20:])
	f.expect(survivors[0], keys...)

	late := followFeed(t, survivors[3])
	put(t, survivors[1], "app/late", "v")
	late.expect(survivors[2], "app/late")
}

func TestFeedIsTooOldAfterRestore(t *testing.T) { ringtest.Virtual(t, testFeedIsTooOldAfterRestore) }

func testFeedIsTooOldAfterRestore(t *testing.T) {
	nodes := openRing(t, 3)
	put(t, nodes[0], "app/old", "v")
	f := followFeed(t, nodes[0])
	_, err := nodes[1].Restore(within(t, 3*testTimeout), replaceAll, backup("saved", nil))
	require.NoError(t, err)
	f.expectTooOld(nodes[1])
}

func TestFeedIsTooOldAfterForcedRemoval(t *testing.T) {
	ringtest.Virtual(t, testFeedIsTooOldAfterForcedRemoval)
}

func testFeedIsTooOldAfterForcedRemoval(t *testing.T) {
	nodes := openRing(t, 3)
	f := followFeed(t, nodes[0])
	closeAndAwaitDead(t, nodes[0], nodes[1])
	closeAndAwaitDead(t, nodes[0], nodes[2])
	_, err := nodes[0].Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m1", "m2"}, Force: true, Confirm: true})
	require.NoError(t, err)
	awaitMembers(t, nodes[:1], "m0")
	f.expectTooOld(nodes[0])
}
