package chord

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestListIgnoresUnrelatedWrites checks that writes to other keys do not restart a long listing, although
// members remember only the most recent changes.
func TestListIgnoresUnrelatedWrites(t *testing.T) {
	ringtest.Virtual(t, testListIgnoresUnrelatedWrites)
}

func testListIgnoresUnrelatedWrites(t *testing.T) {
	nodes := openRing(t, 1)
	n := nodes[0]
	for _, key := range []string{"rest", "other"} {
		put(t, n, key, "v")
	}
	const keys = 3 * 4000 // several pages
	ringtest.CloneCell(t, cores(nodes), "rest", keys-1)
	pages := 0
	res, err := listing.List(openWithPageHook(n, within(t, testTimeout), "rest", func(*listing.ScanRequest) {
		ringtest.CloneCell(t, cores(nodes), "other", store.MaxChanges*3/4)
		pages++
	}), n.replica.Coordinator(), listing.Query{Prefix: "rest"})
	require.NoError(t, err)
	require.Len(t, res.Items, keys)
	require.Equal(t, 3, pages, "the listing restarted")
}

// TestListSkipsTombstonesEfficiently checks that a listing needs few requests to find the first live key
// after many deleted ones.
func TestListSkipsTombstonesEfficiently(t *testing.T) {
	ringtest.Virtual(t, testListSkipsTombstonesEfficiently)
}

func testListSkipsTombstonesEfficiently(t *testing.T) {
	nodes := openRing(t, 1)
	n := nodes[0]
	put(t, n, "gone", "v")
	require.NoError(t, n.Delete(within(t, testTimeout), "gone", backend.DeleteOptions{}))
	const deleted = 10_000
	ringtest.CloneCell(t, cores(nodes), "gone", deleted)
	put(t, n, "there", "v")
	requests, scanned := 0, 0
	_, err := listing.List(openWithPageHook(n, within(t, testTimeout), "", func(q *listing.ScanRequest) {
		requests++
		scanned += q.Limit
	}), n.replica.Coordinator(), listing.Query{Limit: 1})
	require.NoError(t, err)
	require.Less(t, scanned, 3*deleted)
	require.Less(t, requests, 15)
	e, err := n.PopItem(within(t, testTimeout))
	require.NoError(t, err)
	require.Equal(t, "there", e.Key)
}

// staggeredRing is a listing.Ring that queries members one at a time and calls a hook before each query.
type staggeredRing struct {
	listing.Ring
	c       *txn.Coordinator
	between func()
}

func queryEach[R any](s staggeredRing, members []ring.Node, query func(one []ring.Node) (map[ring.Node]R, error)) (map[ring.Node]R, error) {
	all := map[ring.Node]R{}
	for i := range members {
		s.between()
		reply, err := query(members[i : i+1])
		if err != nil {
			return nil, err
		}
		maps.Copy(all, reply)
	}
	return all, nil
}

func (s staggeredRing) Pages(members []ring.Node, _ listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	return queryEach(s, members, func(one []ring.Node) (map[ring.Node]*listing.ScanReply, error) {
		return s.Ring.Pages(one, listing.AllOf(one), q)
	})
}

func (s staggeredRing) Changes(members []ring.Node, q func(ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	return queryEach(s, members, func(one []ring.Node) (map[ring.Node]*listing.ChangesReply, error) { return s.Ring.Changes(one, q) })
}

func (s staggeredRing) open(int) (listing.Ring, error) { return s, nil }

func (s staggeredRing) Scan(q txn.Range) (txn.ScanResult, error) { return listing.Scan(s.open, s.c, q) }

// TestListWhileOwnersAlwaysDiffer models a large transaction that places or applies its intents, during
// which the owners of some key always disagree. No change is visible to hosts, so listings must still
// complete.
func TestListWhileOwnersAlwaysDiffer(t *testing.T) {
	nodes := openRing(t, 2)
	n, keys, next := nodes[0], numberedKeys("k/", 20), 0
	fill(t, nodes, keys)
	r, err := n.list.OpenRing(within(t, testTimeout), "k/")(8)
	require.NoError(t, err)
	s := staggeredRing{r, n.replica.Coordinator(), func() {
		next++
		if err := r.Settle(keys[next%len(keys)]); err != nil {
			t.Error(err)
		}
	}}
	t.Run("list", func(t *testing.T) {
		res, err := listing.List(s.open, n.replica.Coordinator(), listing.Query{Prefix: "k/", Values: true, Entry: core.ToEntry})
		require.NoError(t, err)
		require.Len(t, res.Items, len(keys))
		for i, it := range res.Items {
			require.Equal(t, keys[i], string(it.Entry.Value))
		}
	})
	t.Run("in a transaction", func(t *testing.T) {
		snap, err := n.replica.Coordinator().Snapshot(s, txn.Range{Prefix: "k/", Values: true})
		require.NoError(t, err)
		require.Len(t, snap.Keys, len(keys))
		for i, kv := range snap.Keys {
			require.Equal(t, keys[i], string(kv.Data))
		}
	})
	t.Run("visible changes still conflict", func(t *testing.T) {
		s.between = func() { put(t, n, keys[0], "another") }
		_, err := listing.List(s.open, n.replica.Coordinator(), listing.Query{Prefix: "k/", Values: true, Entry: core.ToEntry})
		require.ErrorIs(t, err, backend.ErrConflict)
		_, err = n.replica.Coordinator().Snapshot(s, txn.Range{Prefix: "k/"})
		require.Equal(t, txn.Conflict, txn.KindOf(err), "%v", err)
	})
}

// noChangesRing is a listing.Ring whose members never report a change.
type noChangesRing struct{ listing.Ring }

func (u noChangesRing) Changes(members []ring.Node, q func(ring.Node) *listing.ChangesRequest) (map[ring.Node]*listing.ChangesReply, error) {
	replies, err := u.Ring.Changes(members, q)
	for _, reply := range replies {
		reply.Cells = nil
	}
	return replies, err
}

// TestDivergentKeyIsReadAgain checks that a key whose owners disagree is read again even if no owner
// reports a change. A value that one of them had already accepted may be chosen through an owner that takes
// no part in the listing.
func TestDivergentKeyIsReadAgain(t *testing.T) { ringtest.Virtual(t, testDivergentKeyIsReadAgain) }

func testDivergentKeyIsReadAgain(t *testing.T) {
	n := openRing(t, 2)[0]
	r, err := n.list.OpenRing(within(t, testTimeout), "k")(8)
	require.NoError(t, err)
	s := staggeredRing{noChangesRing{r}, n.replica.Coordinator(), func() { put(t, n, "k", "another") }}
	pic, err := s.Scan(txn.Range{Prefix: "k"})
	require.NoError(t, err)
	moves, _, err := pic.Moved()
	require.NoError(t, err)
	require.Len(t, moves, 1)
	require.Greater(t, moves[0].After.Index(), pic.Keys[0].Index())
}

// startFolderWriters starts writers that each alternately put and delete the 25 keys of a folder in one
// transaction, until the test ends. The function whole returns an error if a listing contains a partial
// folder. The function commits returns the commit latencies since its previous call.
func startFolderWriters(t testing.TB, n *Node, writers int) (whole func(*backend.ListResult) error, commits func() []time.Duration) {
	const files = 25
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	var mu sync.Mutex
	var took []time.Duration
	for w := range writers {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				ops := make([]backend.TxnOp, files)
				for f := range ops {
					ops[f] = backend.TxnOp{Verb: []backend.Verb{backend.VerbSet, backend.VerbDelete}[i%2], Key: fmt.Sprintf("%d/%d", w, f)}
				}
				start := time.Now()
				if _, err := n.Txn(ctx, ops); err != nil && ctx.Err() == nil {
					t.Errorf("writer %d: %v", w, err)
					return
				}
				mu.Lock()
				took = append(took, time.Since(start))
				mu.Unlock()
			}
		})
	}
	whole = func(res *backend.ListResult) error {
		there := map[string]int{}
		for _, it := range res.Items {
			q := backend.ListQuery{Separator: "/"}
			folder, _ := q.Fold(it.Name)
			there[folder]++
		}
		for folder, n := range there {
			if n != files {
				return fmt.Errorf("partial folder: %d keys in %s", n, folder)
			}
		}
		return nil
	}
	commits = func() []time.Duration {
		mu.Lock()
		defer mu.Unlock()
		was := took
		took = nil
		return was
	}
	return whole, commits
}

// TestListDuringTransactions checks that listings complete and show no partial transaction while
// transactions overlap continuously, and that the writers make progress.
func TestListDuringTransactions(t *testing.T) {
	nodes := openRing(t, 5)
	writers, listings := folderWriters, 12
	if testing.Short() {
		writers, listings = 8, 4
	}
	whole, commits := startFolderWriters(t, nodes[0], writers)
	for i := range listings {
		res, err := nodes[i%2].List(within(t, 3*testTimeout), backend.ListQuery{Values: i%4 < 2})
		require.NoError(t, err)
		require.NoError(t, whole(res))
	}
	eventually(t, func() bool { return len(commits()) > 0 }, "a writer commits")
}

// TestListPausesWritersOnAllNodes checks that a listing pauses writers on every node, including nodes that
// it does not query.
func TestListPausesWritersOnAllNodes(t *testing.T) {
	ringtest.Virtual(t, testListPausesWritersOnAllNodes)
}

func testListPausesWritersOnAllNodes(t *testing.T) {
	nodes := openRing(t, 3)
	nodes = append(nodes, openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}}))
	waitReady(t, nodes[3])
	r, err := nodes[0].list.OpenRing(within(t, testTimeout), "a/")(0)
	require.NoError(t, err)
	for _, n := range nodes {
		var resumes []func()
		eventually(t, func() bool {
			resumes = append(resumes, r.(listing.PausingRing).PauseWriters("a/"))
			return n.replica.WritesPaused()
		}, "the node pauses its writers")
		for _, resume := range resumes {
			resume()
		}
		eventually(t, func() bool { return !n.replica.WritesPaused() }, "the node resumes its writers")
	}
}

// TestListIsASnapshot has writers put a/i before b/i and delete b/i before a/i, so a consistent listing
// that contains b/i must also contain a/i.
func TestListIsASnapshot(t *testing.T) {
	nodes := openRing(t, 3)
	nodes = append(nodes, openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}}))
	waitReady(t, nodes[3])
	const writers, listers, lists = 4, 4, 40
	ctx := within(t, 2*testTimeout)
	var writing, listing sync.WaitGroup
	var ended atomic.Bool
	for w := range writers {
		n := nodes[w%len(nodes)]
		writing.Go(func() {
			for i := 0; !ended.Load(); i++ {
				a, b := fmt.Sprintf("s/a/%d-%d", w, i%5), fmt.Sprintf("s/b/%d-%d", w, i%5)
				for _, step := range []func() error{
					func() error { _, err := n.Put(ctx, a, nil, backend.PutOptions{}); return err },
					func() error { _, err := n.Put(ctx, b, nil, backend.PutOptions{}); return err },
					func() error { return n.Delete(ctx, b, backend.DeleteOptions{}) },
					func() error { return n.Delete(ctx, a, backend.DeleteOptions{}) },
				} {
					if err := step(); err != nil {
						t.Error(err)
						return
					}
				}
			}
		})
	}
	var answered, conflicts, both atomic.Int64
	for l := range listers {
		n := nodes[l%len(nodes)]
		listing.Go(func() {
			for i := range lists {
				res, err := n.List(ctx, backend.ListQuery{Prefix: "s/", Values: i%2 == 0})
				if backend.CodeOf(err) == backend.Conflict {
					conflicts.Add(1)
					continue
				}
				if err != nil {
					t.Error(err)
					return
				}
				answered.Add(1)
				got := res.Names()
				for _, name := range got {
					if name[2] == 'b' {
						both.Add(1)
						if _, there := slices.BinarySearch(got, "s/a"+name[3:]); !there {
							t.Errorf("listing contains %q without the matching s/a key: %q", name, got)
						}
					}
				}
			}
		})
	}
	listing.Wait()
	ended.Store(true)
	writing.Wait()
	t.Logf("%d snapshots, %d with a pair, %d conflicts", answered.Load(), both.Load(), conflicts.Load())
	require.Positive(t, answered.Load())
	require.Positive(t, both.Load())
}

// startWriters starts writers that overwrite keys until stop is called.
func startWriters(t *testing.T, nodes []*Node, writers int, key func(w, i int) string) (stop func() (puts int64)) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var puts atomic.Int64
	for w := range writers {
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := nodes[w%len(nodes)].Put(ctx, key(w, i), []byte("v"), backend.PutOptions{}); err != nil && ctx.Err() == nil {
					t.Error(err)
					return
				}
				puts.Add(1)
			}
		})
	}
	return func() int64 { cancel(); wg.Wait(); return puts.Load() }
}

// TestListWithBusyFolder checks that writes inside a folder, large or small, do not block a listing that
// returns only the folder's name.
func TestListWithBusyFolder(t *testing.T) { ringtest.Virtual(t, testListWithBusyFolder) }

func testListWithBusyFolder(t *testing.T) {
	nodes := openRing(t, 3)
	fill(t, nodes, append(numberedKeys("large/", 5000), "large", "small", "zoo"))
	fill(t, nodes, numberedKeys("small/", 40))
	stop := startWriters(t, nodes, 6, func(w, i int) string {
		if w%2 == 0 {
			return fmt.Sprintf("large/%05d", (i*37+w)%5000)
		}
		return fmt.Sprintf("small/%05d", (i+w*7)%40)
	})
	for range 40 {
		require.Equal(t, []string{"large", "large/", "small", "small/", "zoo"}, listNames(t, nodes[1], backend.ListQuery{Separator: "/"}))
	}
	require.Positive(t, stop())
}

// TestListOfHotKeys checks that a listing of constantly changing keys ends quickly, with either a result or
// a Conflict.
func TestListOfHotKeys(t *testing.T) { ringtest.Virtual(t, testListOfHotKeys) }

func testListOfHotKeys(t *testing.T) {
	nodes := openRing(t, 3)
	stop := startWriters(t, nodes, 6, func(w, _ int) string { return fmt.Sprintf("hot/%d", w) })
	var longest time.Duration
	conflicts := 0
	for i := range 16 {
		start := time.Now()
		_, err := nodes[0].List(within(t, testTimeout), backend.ListQuery{Prefix: "hot/", Values: i%2 == 0})
		longest = max(longest, time.Since(start))
		if backend.CodeOf(err) == backend.Conflict {
			conflicts++
			continue
		}
		require.NoError(t, err)
	}
	puts := stop()
	t.Logf("16 listings during %d puts: %d conflicts, maximum latency %v", puts, conflicts, longest)
	require.Less(t, longest, 5*time.Second)
}

// TestListOmitsKeysOfEndedSession changes the ring between two pages of a names-only listing. A session
// locks a key on the first page and ends, which deletes the key. Then a key on the second page is written.
// The two keys never existed together, so the listing must not return both.
func TestListOmitsKeysOfEndedSession(t *testing.T) {
	ringtest.Virtual(t, testListOmitsKeysOfEndedSession)
}

func testListOmitsKeysOfEndedSession(t *testing.T) {
	nodes := openRing(t, 3)
	n, ctx := nodes[0], within(t, testTimeout)
	put(t, n, "l/k", "v")
	for i := range 40 { // tombstones fill the first page
		put(t, n, fmt.Sprintf("l/t%02d", i), "v")
		require.NoError(t, n.Delete(ctx, fmt.Sprintf("l/t%02d", i), backend.DeleteOptions{}))
	}
	id := newSession(t, n, backend.SessionOptions{Behavior: backend.BehaviorDelete, LockDelay: backend.NoLockDelay})
	lock := func(key string) {
		_, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: key, Session: id}})
		require.NoError(t, err)
	}
	lock("seen")
	pages := 0
	res, err := listing.List(openWithPageHook(n, ctx, "l/", func(*listing.ScanRequest) {
		if pages++; pages > 1 {
			return
		}
		lock("l/k")
		// End the session without sweeping its keys.
		_, err := n.replica.Registers(ctx).Change(register.SessionKey(id), register.Change{Kind: register.End})
		require.NoError(t, err)
		e, err := n.Get(ctx, "seen", backend.GetOptions{})
		require.NoError(t, err)
		require.Nil(t, e)
		put(t, n, "l/z", "1")
	}), n.replica.Coordinator(), listing.Query{Prefix: "l/", Limit: 20})
	require.NoError(t, err)
	require.Greater(t, pages, 1)
	require.Equal(t, []string{"l/z"}, res.Names())
}

// pageHookRing is a listing.Ring that calls a hook and advances its clock by a second after each page.
type pageHookRing struct {
	listing.Ring
	pages     *int
	afterPage func(q *listing.ScanRequest)
}

func openWithPageHook(n *Node, ctx context.Context, prefix string, afterPage func(q *listing.ScanRequest)) listing.RingFunc {
	open := n.list.OpenRing(ctx, prefix)
	return func(missed int) (listing.Ring, error) {
		r, err := open(missed)
		return pageHookRing{r, new(int), afterPage}, err
	}
}

func (b pageHookRing) Pages(members []ring.Node, enough listing.Enough, q *listing.ScanRequest) (map[ring.Node]*listing.ScanReply, error) {
	replies, err := b.Ring.Pages(members, enough, q)
	b.afterPage(q)
	*b.pages++
	return replies, err
}

func (b pageHookRing) Now() time.Duration { return b.Ring.Now() + time.Duration(*b.pages)*time.Second }

// TestSharedListingsAreFresh checks that a caller's listing reflects its own writes, even when many callers
// list the same prefix concurrently.
func TestSharedListingsAreFresh(t *testing.T) {
	t.Parallel()
	rounds := 40
	if testing.Short() {
		rounds = 13
	}
	nodes := openRing(t, 3)
	ctx := within(t, testTimeout)
	var wg sync.WaitGroup
	for c := range 12 {
		wg.Go(func() {
			n := nodes[c%len(nodes)]
			for i := range rounds {
				key := fmt.Sprintf("s/%02d/%03d", c, i)
				if _, err := n.Put(ctx, key, []byte(key), backend.PutOptions{}); err != nil {
					t.Error(err)
					return
				}
				if i%3 == 0 && i > 0 {
					gone := fmt.Sprintf("s/%02d/%03d", c, i-1)
					if err := n.Delete(ctx, gone, backend.DeleteOptions{}); err != nil {
						t.Error(err)
						return
					}
				}
				page, err := n.List(ctx, backend.ListQuery{Prefix: "s/", Values: c%2 == 0})
				if err != nil {
					t.Error(err)
					return
				}
				found := map[string]bool{}
				for _, it := range page.Items {
					found[it.Name] = true
					if it.Entry != nil && string(it.Entry.Value) != it.Name {
						t.Errorf("%q has the value %q", it.Name, it.Entry.Value)
					}
				}
				if !found[key] || i%3 == 0 && i > 0 && found[fmt.Sprintf("s/%02d/%03d", c, i-1)] {
					t.Errorf("client %d does not see its own write in iteration %d", c, i)
					return
				}
			}
		})
	}
	wg.Wait()
	page, err := nodes[0].List(ctx, backend.ListQuery{Prefix: "s/", Values: true})
	require.NoError(t, err)
	page.Items[0].Entry.Value[0] = 'x'
	again, err := nodes[0].List(ctx, backend.ListQuery{Prefix: "s/", Values: true})
	require.NoError(t, err)
	require.Equal(t, byte('s'), again.Items[0].Entry.Value[0], "callers share a result")
}
