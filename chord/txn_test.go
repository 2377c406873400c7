package chord

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// countTxnState counts the intents and status records in a member's store. It ignores those that a quorum
// reports as gone, because any owner may miss a change until the next anti-entropy round.
func countTxnState(t testing.TB, n *Node) (intents, statuses int) {
	t.Helper()
	for after, more := "", true; more; {
		page, err := n.core.Store.Scan(context.Background(), store.ScanOptions{After: after, Internal: true})
		require.NoError(t, err)
		for _, c := range page.Cells {
			after = c.Key
			v := c.Cell.Value
			_, status := register.ParseTxnKey(c.Key)
			if intents+statuses == 0 && (v.Intent != nil || status && v.Live) { // once one is confirmed, local copies are good enough
				if chosen, err := n.replica.ReadRegister(within(t, testTimeout), c.Key, false); err == nil {
					v = chosen
				}
			}
			if v.Intent != nil {
				intents++
			}
			if status && v.Live {
				statuses++
			}
		}
		more = page.More
	}
	return intents, statuses
}

// awaitTxnCleanup waits until no member holds an intent, its status record or an open vote.
func awaitTxnCleanup(t testing.TB, members []*Node) {
	t.Helper()
	for _, n := range members {
		eventually(t, func() bool {
			intents, statuses := countTxnState(t, n)
			return intents+statuses == 0 && !hasOpenVote(t, n)
		}, "%s holds no intents, status records or open votes", n.cfg.Name)
	}
}

// abandonTxn writes the state that a crashed coordinator leaves behind: intents and, unless state is
// Absent, a status record.
func abandonTxn(t testing.TB, n *Node, state register.State, value string, keys ...string) {
	t.Helper()
	abandonTxnChange(t, n, state, register.Change{Data: []byte(value)}, keys...)
}

func abandonTxnChange(t testing.TB, n *Node, state register.State, c register.Change, keys ...string) {
	t.Helper()
	r := n.replica.Registers(within(t, testTimeout))
	start, err := r.NewID()
	require.NoError(t, err)
	id := txn.ID{Start: start}
	change := func(key string, c register.Change) {
		t.Helper()
		res, err := r.Change(key, c)
		require.NoError(t, err)
		require.Equal(t, register.Done, res.Outcome)
	}
	c.Kind, c.Txn = register.Place, id
	for _, key := range keys {
		change(key, c)
	}
	if state != register.Absent { // write the status last, because members start recovery when they see it
		st := register.Status{State: state, Validates: true, Keys: keys}
		change(id.Key(), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &st), If: true})
	}
}

// TestAbandonedTransaction checks that every kind of read interprets a dead coordinator's intents according
// to the status record. The intents must not block writers for much longer than the timeout, and must be
// cleaned up.
func TestAbandonedTransaction(t *testing.T) {
	const timeout = 400 * time.Millisecond
	for state, want := range map[register.State]string{register.Pending: "old", register.Committed: "new", register.Aborted: "old", register.Absent: "old"} {
		ringtest.RunVirtual(t, state.String(), func(t *testing.T) {
			nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.txns.Timeout = timeout })
			for _, n := range nodes {
				waitReady(t, n)
			}
			dir := state.String() + "/"
			keys := []string{dir + "a", dir + "b", dir + "c"}
			_, err := nodes[0].Txn(within(t, testTimeout), setOps("old", keys...))
			require.NoError(t, err)
			awaitTxnCleanup(t, nodes)
			abandonTxn(t, nodes[0], state, "new", append(keys, dir+"made")...)

			res, err := nodes[1].List(within(t, testTimeout), backend.ListQuery{Prefix: dir, Values: true})
			require.NoError(t, err)
			require.Len(t, res.Items, map[string]int{"old": 3, "new": 4}[want])
			for _, it := range res.Items {
				require.Equal(t, want, string(it.Entry.Value), it.Name)
			}
			require.Equal(t, want, get(t, nodes[2], keys[0]))
			tree, err := nodes[2].Txn(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbGetTree, Key: dir}})
			require.NoError(t, err)
			require.Len(t, tree.Results, len(res.Items))

			start := time.Now()
			put(t, nodes[1], keys[1], "next")
			require.Less(t, time.Since(start), 2*timeout)
			start = time.Now()
			awaitTxnCleanup(t, nodes)
			require.Less(t, time.Since(start), timeout+5*time.Second)
			require.Equal(t, want, get(t, nodes[0], keys[2]))
			require.Equal(t, "next", get(t, nodes[0], keys[1]))
		})
	}
}

// TestListResolvesIntents checks that pages and folders reflect the outcome of the transactions that hold
// intents on their keys.
func TestListResolvesIntents(t *testing.T) { ringtest.Virtual(t, testListResolvesIntents) }

func testListResolvesIntents(t *testing.T) {
	nodes := openRing(t, 3)
	fill(t, nodes, numberedKeys("k/a/", 6))
	fill(t, nodes, numberedKeys("k/b/", 3))
	remove, store := register.Change{Remove: true}, register.Change{Data: []byte("new")}
	abandonTxnChange(t, nodes[0], register.Committed, remove, "k/a/00000", "k/a/00002", "k/b/00000", "k/b/00001", "k/b/00002")
	abandonTxnChange(t, nodes[1], register.Committed, store, "k/a/00001", "k/a/00003x", "k/c/1", "k/none")
	abandonTxnChange(t, nodes[2], register.Pending, remove, "k/a/00004")
	abandonTxnChange(t, nodes[0], register.Aborted, store, "k/a/00005", "k/a/00005x", "k/d/1")
	abandonTxnChange(t, nodes[0], register.Absent, store, "k/e/1")
	all := []string{"k/a/00001", "k/a/00003", "k/a/00003x", "k/a/00004", "k/a/00005", "k/c/1", "k/none"}
	values := map[string]string{"k/a/00001": "new", "k/a/00003x": "new", "k/c/1": "new", "k/none": "new"}
	for limit := range len(all) + 2 {
		for _, q := range []backend.ListQuery{{Prefix: "k/", Limit: limit, Values: true}, {Prefix: "k/", Limit: limit, Separator: "/", Values: true}} {
			want := all
			if q.Separator != "" {
				want = []string{"k/a/", "k/c/", "k/none"}
			}
			var got []string
			for more := true; more; {
				res, err := nodes[limit%3].List(within(t, 20*time.Second), q)
				require.NoError(t, err)
				for _, it := range res.Items {
					if value, changed := values[it.Name]; !it.Folded && changed {
						require.Equal(t, value, string(it.Entry.Value))
					} else if !it.Folded {
						require.Equal(t, it.Name, string(it.Entry.Value))
					}
				}
				got = append(got, res.Names()...)
				if more = res.More; more {
					require.Len(t, res.Items, limit)
					q.After = got[len(got)-1]
				}
			}
			require.Equal(t, want, got, "%+v", q)
		}
	}
}

// TestCoordinatorCrash closes coordinators at random points in their transactions. Each transaction must be
// atomic and must not block its keys for long.
func TestCoordinatorCrash(t *testing.T) { ringtest.Virtual(t, testCoordinatorCrash) }

func testCoordinatorCrash(t *testing.T) {
	const timeout, rounds, pairs = 300 * time.Millisecond, 12, 4
	members := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.txns.Timeout = timeout })
	for _, n := range members {
		waitReady(t, n)
	}
	pair := func(i int) []string { return []string{fmt.Sprint("a/", i), fmt.Sprint("b/", i)} }
	for i := range pairs { // the first coordinator may stop before it has written every pair
		_, err := members[0].Txn(within(t, testTimeout), setOps("before", pair(i)...))
		require.NoError(t, err)
	}
	caught := 0
	for round := range rounds {
		client := openNode(t, Config{Name: fmt.Sprint("client", round), Role: RoleClient, Seeds: []string{members[0].GossipAddr()}})
		waitReady(t, client)
		var wg sync.WaitGroup
		var done atomic.Int64
		for i := range pairs {
			wg.Go(func() {
				for n := 0; ; n++ {
					_, err := client.Txn(t.Context(), setOps(fmt.Sprint(round, "-", n), pair(i)...))
					if client.core.Closed() {
						return
					}
					if err != nil {
						t.Error(err)
						return
					}
					done.Add(1)
				}
			})
		}
		enough := int64(1 + rand.IntN(30))
		eventually(t, func() bool { return done.Load() > enough }, "transactions commit")
		require.NoError(t, client.Close())
		wg.Wait()
		if intents, _ := countTxnState(t, members[0]); intents > 0 {
			caught++
		}
		for i := range pairs {
			res, err := members[i%3].Txn(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbGet, Key: pair(i)[0]}, {Verb: backend.VerbGet, Key: pair(i)[1]}})
			require.NoError(t, err)
			require.Equal(t, string(res.Results[0].Entry.Value), string(res.Results[1].Entry.Value), "the transaction was applied partially")
			start := time.Now()
			_, err = members[(i+1)%3].Txn(within(t, testTimeout), setOps("after", pair(i)...))
			require.NoError(t, err)
			require.Less(t, time.Since(start), 2*timeout)
		}
	}
	t.Logf("%d of %d coordinators left intents", caught, rounds)
	awaitTxnCleanup(t, members)
}

// TestDisjointTransactions checks that concurrent transactions on disjoint keys do not conflict.
func TestDisjointTransactions(t *testing.T) { ringtest.Virtual(t, testDisjointTransactions) }

func testDisjointTransactions(t *testing.T) {
	nodes := openRing(t, 3)
	ctx := within(t, 2*testTimeout)
	var wg sync.WaitGroup
	for w := range 100 {
		wg.Go(func() {
			keys := []string{fmt.Sprintf("w%d/a", w), fmt.Sprintf("w%d/b", w), fmt.Sprintf("w%d/c", w)}
			for i := range 5 {
				if _, err := nodes[w%3].Txn(ctx, setOps(fmt.Sprint(i), keys...)); err != nil {
					t.Errorf("writer %d: %v", w, err)
				}
			}
		})
	}
	wg.Wait()
	require.Len(t, listNames(t, nodes[0], backend.ListQuery{Prefix: "w"}), 300)
	awaitTxnCleanup(t, nodes)
}

// TestIntentsSurviveRestart stops all members with unfinished transactions on disk, and checks that the
// members finish them after a restart.
func TestIntentsSurviveRestart(t *testing.T) { ringtest.Virtual(t, testIntentsSurviveRestart) }

func testIntentsSurviveRestart(t *testing.T) {
	nodes, configs := startRing(t, time.Hour, "a", "b", "c")
	_, err := nodes[0].Txn(within(t, testTimeout), setOps("old", "x/1", "x/2", "y/1", "y/2"))
	require.NoError(t, err)
	awaitTxnCleanup(t, nodesOf(nodes...))
	abandonTxn(t, nodes[0].Node(), register.Committed, "new", "x/1", "x/2")
	abandonTxn(t, nodes[1].Node(), register.Pending, "new", "y/1", "y/2")
	for _, n := range nodes {
		require.Eventually(t, func() bool { // the last owner may still be writing
			intents, statuses := countTxnState(t, n.Node())
			return intents == 4 && statuses == 2
		}, testTimeout, time.Millisecond)
	}
	for _, n := range nodes {
		require.NoError(t, n.Close())
	}
	for i := range configs {
		configs[i].txns.Timeout = 500 * time.Millisecond
		nodes[i] = startInstance(t, configs[i])
		configs[i].Seeds = []string{nodes[0].GossipAddr()}
		if i+1 < len(configs) {
			configs[i+1].Seeds = []string{nodes[0].GossipAddr()}
		}
	}
	for _, n := range nodes {
		waitReady(t, n.Node())
	}
	for key, want := range map[string]string{"x/1": "new", "x/2": "new", "y/1": "old", "y/2": "old"} {
		require.Equal(t, want, get(t, nodes[1].Node(), key), key)
	}
	put(t, nodes[2].Node(), "y/1", "next")
	awaitTxnCleanup(t, nodesOf(nodes...))
	require.Equal(t, "next", get(t, nodes[0].Node(), "y/1"))
	require.Equal(t, "old", get(t, nodes[0].Node(), "y/2"))
}

// TestLargestTransaction checks that a cell with the largest value and the largest intent reaches every
// owner, and that a larger combination is refused without effect. It writes through the key's first owner
// to avoid competing proposals of that size.
func TestLargestTransaction(t *testing.T) {
	fillers := []byte("123")
	if testing.Short() {
		fillers = fillers[:2] // the second intent meets the first value
	}
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.MaxValueSize = largestValue + 1 })
	for _, n := range nodes {
		waitReady(t, n)
	}
	first := nodes[slices.IndexFunc(nodes, func(n *Node) bool { return n.ID() == n.core.State().Placement.Owners("large")[0].ID })]
	ctx := within(t, 3*testTimeout)
	for _, c := range fillers {
		_, err := first.Txn(ctx, append(setOps(string(bytes.Repeat([]byte{c}, largestValue)), "large"), setOps("", "small")...))
		require.NoError(t, err)
		for _, n := range nodes {
			e, err := n.Get(ctx, "large", backend.GetOptions{})
			require.NoError(t, err)
			require.True(t, bytes.Equal(bytes.Repeat([]byte{c}, largestValue), e.Value), "the value differs from the one written")
		}
		awaitTxnCleanup(t, nodes)
	}
	if largestValue < register.MaxCellData/2 {
		return // this build's values are too small to exceed the cell limit
	}
	_, err := first.Put(ctx, "large", make([]byte, largestValue+1), backend.PutOptions{})
	require.NoError(t, err)
	_, err = first.Txn(ctx, append(setOps(string(make([]byte, largestValue)), "large"), setOps("", "small")...))
	require.Equal(t, backend.TooLarge, backend.CodeOf(err), "%v", err)
	e, err := nodes[2].Get(ctx, "large", backend.GetOptions{})
	require.NoError(t, err)
	require.Len(t, e.Value, largestValue+1)
	awaitTxnCleanup(t, nodes)
}

// TestTransactionOnClosedNode checks that a transaction fails once its node is closed.
func TestTransactionOnClosedNode(t *testing.T) { ringtest.Virtual(t, testTransactionOnClosedNode) }

func testTransactionOnClosedNode(t *testing.T) {
	n := openRing(t, 1)[0]
	begin := func() backend.Tx {
		tx, err := n.Begin(t.Context(), backend.TxOptions{})
		require.NoError(t, err)
		return tx
	}
	tx, over := begin(), begin()
	require.NoError(t, over.Rollback(t.Context()))
	require.NoError(t, n.Close())
	_, err := tx.Get(t.Context(), "k")
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorIs(t, tx.Put(t.Context(), "k", nil, backend.PutOptions{}), backend.ErrClosed)
	require.ErrorIs(t, over.Put(t.Context(), "k", nil, backend.PutOptions{}), backend.ErrTxnDone)
	require.ErrorIs(t, tx.Commit(t.Context()), backend.ErrClosed)
	require.ErrorIs(t, tx.Commit(t.Context()), backend.ErrTxnDone)
	_, err = n.Txn(t.Context(), setOps("v", "k", "l"))
	require.ErrorIs(t, err, backend.ErrClosed)
	_, err = n.Begin(t.Context(), backend.TxOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
}

// TestSlowTransaction checks that a transaction with many keys commits on a high-latency ring, although it
// runs for longer than the heartbeat timeout.
func TestSlowTransaction(t *testing.T) { ringtest.Virtual(t, testSlowTransaction) }

func testSlowTransaction(t *testing.T) {
	const keys = 3000
	nodes := openRingWithLatency(t, 3, 25*time.Millisecond, func(cfg *Config) { cfg.txns.Timeout = time.Second })
	fill(t, nodes, numberedKeys("tree/", keys))
	start := time.Now()
	_, err := nodes[0].Txn(within(t, 2*testTimeout), []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: "tree/"}})
	require.NoError(t, err)
	t.Logf("%d keys in %v", keys, time.Since(start))
	require.Empty(t, listNames(t, nodes[1], backend.ListQuery{Prefix: "tree/"}))
}

// TestLargeTransaction checks that an interactive transaction can write thousands of keys, even with a
// member down, and leaves no status record behind.
func TestLargeTransaction(t *testing.T) {
	keys := 3000
	if testing.Short() {
		keys = 1100
	}
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.tombstoneAge = 100 * time.Millisecond })
	for _, n := range nodes {
		waitReady(t, n)
	}
	ctx := within(t, 3*testTimeout)
	for round, live := range [][]*Node{nodes, nodes[:2]} {
		if len(live) < len(nodes) {
			require.NoError(t, nodes[2].Close())
		}
		start := time.Now()
		tx, err := live[0].Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		res, err := tx.List(ctx, backend.ListQuery{Prefix: "k/"})
		require.NoError(t, err)
		require.Len(t, res.Items, round*keys)
		for _, key := range numberedKeys("k/", keys) {
			if round == 0 {
				err = tx.Put(ctx, key, []byte(key), backend.PutOptions{})
			} else {
				err = tx.Delete(ctx, key, backend.DeleteOptions{})
			}
			require.NoError(t, err)
		}
		require.NoError(t, tx.Commit(ctx))
		t.Logf("%d keys in %v", keys, time.Since(start))
		require.Len(t, listNames(t, live[1], backend.ListQuery{Prefix: "k/"}), (1-round)*keys)
	}
	for _, n := range nodes[:2] {
		eventually(t, func() bool { _, statuses := countTxnState(t, n); return statuses == 0 }, "%s holds no status records", n.cfg.Name)
	}
}

// TestAbandonedLargeTransaction checks that recovery finishes a transaction whose keys are listed in
// separate part records. It must also delete parts that were written after the transaction ended.
func TestAbandonedLargeTransaction(t *testing.T) { ringtest.Virtual(t, testAbandonedLargeTransaction) }

func testAbandonedLargeTransaction(t *testing.T) {
	const timeout = 400 * time.Millisecond
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.txns.Timeout = timeout })
	for _, n := range nodes {
		waitReady(t, n)
	}
	r := nodes[0].replica.Registers(within(t, testTimeout))
	for state, want := range map[register.State]string{register.Pending: "", register.Committed: "new", register.Absent: ""} {
		start, err := r.NewID()
		require.NoError(t, err)
		id, keys := txn.ID{Start: start}, numberedKeys(state.String()+"/", 4)
		change := func(key string, c register.Change) {
			_, err := r.Change(key, c)
			require.NoError(t, err)
		}
		if state != register.Absent {
			st := register.Status{State: state, Keys: []string{id.PartKey(0), id.PartKey(1)}}
			change(id.Key(), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &st), If: true})
		}
		for i := range 2 {
			part := register.Status{State: register.Pending, Keys: keys[2*i : 2*i+2]}
			change(id.PartKey(i), register.Change{Kind: register.Put, Data: register.AppendStatus(nil, &part), If: true})
		}
		for _, key := range keys {
			if state != register.Absent {
				change(key, register.Change{Kind: register.Place, Txn: id, Data: []byte("new")})
			}
		}
		for i := range 2 {
			eventually(t, func() bool {
				v, err := r.Read(id.PartKey(i))
				return err == nil && !v.Live
			}, "%v: the part record is deleted", state)
		}
		for _, key := range keys {
			v, err := r.Read(key)
			require.NoError(t, err)
			require.Nil(t, v.Intent)
			require.Equal(t, want, string(v.Data), fmt.Sprint(state))
		}
	}
	awaitTxnCleanup(t, nodes)
}

// TestFailedWriteLeavesNoFence checks that a refused write does not add its fence to the transaction.
func TestFailedWriteLeavesNoFence(t *testing.T) { ringtest.Virtual(t, testFailedWriteLeavesNoFence) }

func testFailedWriteLeavesNoFence(t *testing.T) {
	n := openRing(t, 1)[0]
	ctx := within(t, testTimeout)
	lock := func() backend.Fence {
		s, err := n.CreateSession(ctx, backend.SessionOptions{TTL: backend.MinTTL, LockDelay: backend.NoLockDelay})
		require.NoError(t, err)
		res, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: "lock", Session: s.ID}})
		require.NoError(t, err)
		fence := backend.Fence{Key: "lock", Token: res.Results[0].Entry.LockToken}
		require.NoError(t, n.Fence(ctx, fence))
		require.NoError(t, n.DestroySession(ctx, s.ID))
		return fence
	}
	old := lock()
	tx, err := n.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	large := make([]byte, backend.DefaultMaxValueSize)
	require.NoError(t, tx.Put(ctx, "a", large, backend.PutOptions{}))
	err = tx.Put(ctx, "b", large, backend.PutOptions{Fence: old})
	require.ErrorIs(t, err, backend.ErrTooLarge)
	require.NoError(t, tx.Put(ctx, "a", nil, backend.PutOptions{}))
	require.NoError(t, tx.Put(ctx, "c", nil, backend.PutOptions{}))
	lock()
	require.NoError(t, tx.Commit(ctx))
	_, err = n.Put(ctx, "d", nil, backend.PutOptions{Fence: old})
	require.ErrorIs(t, err, backend.ErrFenced)
}
