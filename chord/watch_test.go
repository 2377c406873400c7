package chord

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestWatchRounds makes random changes on all members and checks that no wakeup is lost, whether the watch
// starts before or after the change.
func TestWatchRounds(t *testing.T) { ringtest.Virtual(t, testWatchRounds) }

func testWatchRounds(t *testing.T) {
	rounds := 2000
	if testing.Short() {
		rounds = 400
	}
	nodes := openRing(t, 3)
	ctx := within(t, 4*testTimeout)
	rng := rand.New(rand.NewPCG(1, 2))
	all, err := ringtest.AwaitChange(ctx, nodes[0], backend.WatchQuery{Prefix: "r/"})
	require.NoError(t, err)
	key := all // the index of a missing key
	belated := 0
	for done := range rounds {
		name := fmt.Sprint("r/", rng.IntN(4))
		writer, reader := nodes[rng.IntN(3)], nodes[rng.IntN(3)]
		type result struct {
			key, all uint64
			err      error
		}
		woken := make(chan result, 1)
		runWatch := func() {
			var res result
			if res.all, res.err = reader.Watch(ctx, backend.WatchQuery{Prefix: "r/", After: all}); res.err == nil && name == "r/0" {
				res.key, res.err = ringtest.AwaitChange(ctx, reader, backend.WatchQuery{Key: name, After: key})
			}
			woken <- res
		}
		early := rng.IntN(2) == 0
		if early {
			go runWatch()
		}
		var index uint64
		if e, err := writer.Get(ctx, name, backend.GetOptions{}); err == nil && e != nil && rng.IntN(4) == 0 {
			require.NoError(t, writer.Delete(ctx, name, backend.DeleteOptions{}))
		} else {
			index, err = writer.Put(ctx, name, []byte{byte(done)}, backend.PutOptions{})
			require.NoError(t, err)
		}
		if !early {
			go runWatch()
		}
		res := <-woken
		require.NoError(t, res.err, "round %d: missed a change of %q", done, name)
		require.GreaterOrEqual(t, res.all, all)
		if res.all == all {
			belated++ // indexes of different keys are unordered, but the watcher is still woken
		}
		if all = res.all; name == "r/0" {
			key = res.key
		}
		if index > all {
			all, err = ringtest.AwaitChange(ctx, reader, backend.WatchQuery{Prefix: "r/", After: all})
			require.NoError(t, err, "round %d: missed a change of %q", done, name)
			require.Equal(t, index, all)
		}
	}
	t.Logf("%d changes did not raise the index", belated)
}

// TestWatchDuringRingChanges checks that watches see every change while a member dies and while the ring
// grows and shrinks, and that a watch can continue on another member.
func TestWatchDuringRingChanges(t *testing.T) { ringtest.Virtual(t, testWatchDuringRingChanges) }

func testWatchDuringRingChanges(t *testing.T) {
	nodes := openRing(t, 3)
	ctx := within(t, 6*testTimeout)
	indexes := map[backend.WatchQuery]uint64{{Key: "w/k"}: 0, {Prefix: "w/"}: 0, {}: 0}
	check := func(what string, writer *Node, watchers ...*Node) {
		t.Helper()
		for range 20 {
			var wg sync.WaitGroup
			for q, index := range indexes {
				q.After = index
				for _, n := range watchers {
					wg.Go(func() {
						got, err := n.Watch(ctx, q)
						if err != nil || got < index { // another key's index may be higher than this change's
							t.Errorf("%s: %s watches %+v: %d, %v", what, n.cfg.Name, q, got, err)
						}
					})
				}
			}
			index, err := writer.Put(ctx, "w/k", []byte(what), backend.PutOptions{})
			require.NoError(t, err, what)
			wg.Wait()
			for q := range indexes {
				indexes[q] = index
			}
		}
	}
	check("three members", nodes[0], nodes...)
	require.NoError(t, nodes[2].Close())
	check("one member down", nodes[1], nodes[:2]...)
	check("watch on another member", nodes[1], nodes[0])
	require.NoError(t, func() error {
		_, err := nodes[0].Remove(ctx, ringadmin.RemoveRequest{Names: []string{"m2"}})
		return err
	}())
	awaitMembers(t, nodes[:2], "m0", "m1")
	nodes = append(nodes[:2], join(t, nodes[0], "m3", "m4", "m5")...)
	awaitMembers(t, nodes, "m0", "m1", "m3", "m4", "m5")
	check("five members", nodes[3], nodes...)

	stop := make(chan struct{})
	var writing sync.WaitGroup
	var last uint64
	writing.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			index, err := nodes[1].Put(ctx, fmt.Sprint("w/", i%50), nil, backend.PutOptions{})
			if err != nil {
				t.Error(err)
				return
			}
			last = max(last, index) // indexes of different keys are unordered
		}
	})
	for _, n := range []*Node{nodes[3], nodes[4]} {
		require.NoError(t, n.Leave(ctx))
		require.NoError(t, n.Close())
	}
	close(stop)
	writing.Wait()
	nodes = nodes[:3]
	awaitMembers(t, nodes, "m0", "m1", "m3")
	for _, n := range nodes {
		for after := uint64(0); after != last; {
			var err error
			before := after
			after, err = ringtest.AwaitChange(ctx, n, backend.WatchQuery{Prefix: "w/", After: after})
			require.NoError(t, err, "%s after index %d, the last is %d", n.cfg.Name, before, last)
		}
	}
	indexes = map[backend.WatchQuery]uint64{{Prefix: "w/"}: last, {}: last}
	check("three members again", nodes[2], nodes...)
}

// TestWatchIndexAfterTombstoneCollection checks that Watch and List report a deletion's index until the
// tombstone is collected. Afterward, they report the index of the remaining keys, or 1 if there are none.
func TestWatchIndexAfterTombstoneCollection(t *testing.T) {
	ringtest.Virtual(t, testWatchIndexAfterTombstoneCollection)
}

func testWatchIndexAfterTombstoneCollection(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.tombstoneAge = 100 * time.Millisecond })
	ctx := within(t, testTimeout)
	put(t, nodes[0], "f/a", "v")
	left, err := ringtest.AwaitChange(ctx, nodes[1], backend.WatchQuery{Prefix: "f/"})
	require.NoError(t, err)
	put(t, nodes[0], "f/b", "v")
	put, err := ringtest.AwaitChange(ctx, nodes[1], backend.WatchQuery{Key: "f/b"})
	require.NoError(t, err)
	require.NoError(t, nodes[2].Delete(ctx, "f/b", backend.DeleteOptions{}))
	gone, err := ringtest.AwaitChange(ctx, nodes[1], backend.WatchQuery{Key: "f/b", After: put})
	require.NoError(t, err)
	if gone != 1 { // otherwise the tombstone has already been collected
		require.Greater(t, gone, put)
	}
	eventually(t, func() bool {
		index, err := nodes[1].Watch(ctx, backend.WatchQuery{Key: "f/b"})
		require.NoError(t, err)
		return index == 1
	}, "the key has the index of a missing key")
	eventually(t, func() bool {
		index, err := nodes[1].Watch(ctx, backend.WatchQuery{Prefix: "f/"})
		require.NoError(t, err)
		page, err := nodes[1].List(ctx, backend.ListQuery{Prefix: "f/"})
		require.NoError(t, err)
		return index == left && page.Index == left
	}, "the prefix has the index of the remaining key")
}

// TestWatchAfterUnwatchedChange checks that a caller that listed before any watch existed is woken even by
// a change that does not raise the index.
func TestWatchAfterUnwatchedChange(t *testing.T) {
	change := func(t *testing.T, change func(nodes []*Node, key string)) {
		// The first member's clock is behind, so changes to its keys get lower indexes.
		var ahead atomic.Int64
		nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
			cfg.tombstoneAge = 100 * time.Millisecond
			if i > 0 {
				cfg.env.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
			}
		})
		for _, n := range nodes {
			waitReady(t, n)
		}
		var behind, others []string
		for _, k := range numberedKeys("n/", 100) {
			if nodes[0].core.State().Placement.Owners(k)[0].ID == nodes[0].ID() {
				behind = append(behind, k)
			} else {
				others = append(others, k)
			}
		}
		put(t, nodes[0], behind[0], "v")
		ahead.Store(int64(10 * time.Second))
		put(t, nodes[1], others[0], "v")
		page, err := nodes[2].List(within(t, testTimeout), backend.ListQuery{Prefix: "n/"})
		require.NoError(t, err)
		change(nodes, behind[0])
		ctx := within(t, testTimeout)
		index, err := nodes[2].Watch(ctx, backend.WatchQuery{Prefix: "n/", After: page.Index})
		require.NoError(t, err)
		require.NoError(t, ctx.Err(), "only the deadline has ended the watch")
		require.Equal(t, page.Index, index, "the change should not have raised the index")
	}
	ringtest.RunVirtual(t, "a lower index", func(t *testing.T) {
		change(t, func(nodes []*Node, key string) { put(t, nodes[0], key, "w") })
	})
	ringtest.RunVirtual(t, "a collected tombstone", func(t *testing.T) {
		change(t, func(nodes []*Node, key string) {
			require.NoError(t, nodes[0].Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
			eventually(t, func() bool {
				_, there, err := nodes[2].core.Store.Load(key)
				return err == nil && !there
			}, "the tombstone is collected")
		})
	})
}

// TestWatchSurvivesNodeReplacement checks that a watch on an Instance continues on the replacement node
// after the original node is removed from the ring.
func TestWatchSurvivesNodeReplacement(t *testing.T) {
	ringtest.Virtual(t, testWatchSurvivesNodeReplacement)
}

func testWatchSurvivesNodeReplacement(t *testing.T) {
	nodes, _ := startRing(t, time.Hour, "a", "b", "c")
	ctx := within(t, 3*testTimeout)
	put(t, nodes[0].Node(), "k", "v")
	index, err := nodes[2].Watch(ctx, backend.WatchQuery{Key: "k"})
	require.NoError(t, err)
	woken := make(chan uint64, 1)
	go func() {
		got, err := ringtest.AwaitChange(ctx, nodes[2], backend.WatchQuery{Key: "k", After: index})
		if err != nil {
			t.Error(err)
		}
		woken <- got
	}()
	old := nodes[2].Node()
	eventually(t, func() bool { return old.watch.Calls() == 1 }, "the watch is waiting")
	old.core.FailRemoved("removed by the test")
	eventually(t, func() bool { return nodes[2].Node() != old }, "the node is replaced")
	require.Empty(t, woken)
	index, err = nodes[0].Put(ctx, "k", []byte("w"), backend.PutOptions{})
	require.NoError(t, err)
	require.Equal(t, index, <-woken)
}
