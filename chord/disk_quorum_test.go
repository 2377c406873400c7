package chord

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/ringkeys"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// These tests check that a write depends on the disks of a quorum, and not on that of the member that receives it.

// diskTrip is the round-trip time between the members of a fillableRing.
const diskTrip = 20 * time.Millisecond

// fillableRing is a ring in virtual time whose disks can be made to look full.
type fillableRing struct {
	t     *testing.T
	nodes []*Node
	full  []atomic.Bool
	// proposers holds the nodes from which a member has received a Prepare for the key "new".
	proposers sync.Map
}

func openFillableRing(t *testing.T, members int, options ...func(*Config)) *fillableRing {
	r := &fillableRing{t: t, full: make([]atomic.Bool, members)}
	ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return diskTrip / 2, true })
	r.nodes = openMembers(t, members, members, func(i int, cfg *Config) {
		useSmallDisk(cfg, quotafs.New(smallDiskBytes))
		for _, option := range options {
			option(cfg)
		}
		cfg.dropMessage = func(m register.Message) bool {
			if m.Kind == register.MsgPrepare && m.Key == "new" {
				r.proposers.Store(m.Ballot.Node, true)
			}
			return false
		}
		cfg.measureDisk = func() store.Space {
			if r.full[i].Load() {
				return store.Space{Free: 1, Total: 100 << 30}
			}
			return store.Space{Free: 50 << 30, Total: 100 << 30}
		}
	})
	for _, n := range r.nodes {
		waitReady(t, n)
		eventually(t, n.core.State().Purged, "%s has purged the keys that it does not own", n.cfg.Name)
	}
	return r
}

// setFullUnannounced changes a disk, and returns before gossip has told the other members.
func (r *fillableRing) setFullUnannounced(i int, full bool) {
	r.full[i].Store(full)
	r.nodes[i].core.UpdateDiskSpace()
}

// setFull changes a disk, and waits until the running members know.
func (r *fillableRing) setFull(i int, full bool) {
	r.setFullUnannounced(i, full)
	for j, n := range r.nodes {
		if j != i && n.core.CheckOpen(context.Background(), "") == nil {
			r.awaitAvoided(n, i, full)
		}
	}
}

// awaitAvoided waits until the shards of n avoid a member, or no longer do. A shard that learns of a full disk only
// after it has forwarded a change there takes the change back, and rules it out by storing an empty cell.
func (r *fillableRing) awaitAvoided(n *Node, i int, avoided bool) {
	member := r.nodes[i].core.ID.Node()
	eventually(r.t, func() bool { return n.core.Peers.Avoided(member) == avoided }, "%s hears of m%d", n.cfg.Name, i)
	n.core.Peers.Notify() // waits for the call that has changed Avoided, which tells the shards afterward
}

// trips returns how many whole round trips a call takes.
func trips(call func()) int {
	began := time.Now()
	call()
	return int(time.Since(began) / diskTrip)
}

// A diskWrite stores value under key.
type diskWrite struct {
	name string
	// atFull and atOthers are the most round trips that it may take while one of three members is full.
	atFull, atOthers int
	do               func(ctx context.Context, n *Node, key string, value []byte) error
}

// testFence is the one fence that the owners accept without a holder.
var testFence = backend.Fence{Key: ringkeys.HostLock, Token: ringkeys.FirstIdleToken}

var diskWrites = []diskWrite{
	{"put", 2, 1, func(ctx context.Context, n *Node, key string, value []byte) error {
		_, err := n.Put(ctx, key, value, backend.PutOptions{})
		return err
	}},
	{"fenced put", 2, 1, func(ctx context.Context, n *Node, key string, value []byte) error {
		_, err := n.Put(ctx, key, value, backend.PutOptions{Fence: testFence})
		return err
	}},
	{"get and cas", 4, 3, func(ctx context.Context, n *Node, key string, value []byte) error {
		e, index, err := n.GetWithIndex(ctx, key, backend.GetOptions{})
		if err != nil {
			return err
		}
		if e == nil {
			index = 0
		}
		_, err = n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbCAS, Key: key, Value: value, Index: index}})
		return err
	}},
	{"transaction", 3, 2, func(ctx context.Context, n *Node, key string, value []byte) error {
		_, err := n.Txn(ctx, setOps(string(value), key, key+"-2"))
		return err
	}},
	{"transaction that reads", 7, 2, func(ctx context.Context, n *Node, key string, value []byte) error {
		_, err := n.Txn(ctx, append(setOps(string(value), key, key+"-2"), backend.TxnOp{Verb: backend.VerbGetOrEmpty, Key: "other"}))
		return err
	}},
	{"interactive transaction", 4, 3, func(ctx context.Context, n *Node, key string, value []byte) error {
		tx, err := n.Begin(ctx, backend.TxOptions{})
		if err != nil {
			return err
		}
		_, err = tx.Get(ctx, key)
		opts := backend.PutOptions{Fence: testFence}
		if err := errors.Join(err, tx.Put(ctx, key, value, opts), tx.Put(ctx, key+"-2", value, opts)); err != nil {
			return err
		}
		return tx.Commit(ctx)
	}},
}

func TestFullMemberServesWhileAQuorumHasRoom(t *testing.T) {
	for _, members := range []int{3, 5, 6} {
		t.Run(fmt.Sprint(members), func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) { testFullMemberServes(t, members) })
		})
	}
}

func testFullMemberServes(t *testing.T, members int) {
	r := openFillableRing(t, members)
	full := r.nodes[0]
	r.setFull(0, true)
	var keys []string
	for _, w := range diskWrites {
		for i, limit := range []int{w.atFull, w.atOthers} {
			key := fmt.Sprint("k/", w.name, i)
			keys = append(keys, key)
			for size := 1; size <= 3; size++ { // from the second write on, the full member is behind
				value := strings.Repeat("v", size)
				took := trips(func() { require.NoError(t, w.do(within(t, testTimeout), r.nodes[i], key, []byte(value)), w.name) })
				if members == 3 {
					require.LessOrEqual(t, took, limit, "round trips of %s number %d at m%d", w.name, size, i)
				}
				require.Equal(t, value, get(t, full, key), w.name)
				require.NoError(t, core.Sleep(t.Context(), time.Second)) // intents are resolved, and the key is not contended
			}
			require.False(t, ringtest.Held(t, full.core, key).Live, "the full member stored a %s", w.name)
		}
	}

	for _, n := range r.nodes[:2] {
		require.LessOrEqual(t, trips(func() { require.Equal(t, "vvv", get(t, n, keys[0])) }), 1)
		e, err := n.Get(within(t, testTimeout), keys[0], backend.GetOptions{Stale: true})
		require.NoError(t, err)
		require.Equal(t, "vvv", string(e.Value), "a stale read should not stay behind for as long as the disk is full")
		took := trips(func() {
			page, err := n.List(within(t, testTimeout), backend.ListQuery{Prefix: "k/", Values: true})
			require.NoError(t, err)
			require.GreaterOrEqual(t, len(page.Items), len(keys))
			for _, item := range page.Items {
				require.Equal(t, "vvv", string(item.Entry.Value), item.Name)
			}
		})
		limit := 2
		if members == 3 && n != full {
			limit = 1
		}
		require.LessOrEqual(t, took, limit, "round trips of a listing at %s", n.cfg.Name)
	}

	r.setFull(0, false)
	for _, key := range keys {
		if full.core.State().Placement.Owns(full.core.ID, key) {
			for deadline := time.Now().Add(5 * time.Minute); !ringtest.Held(t, full.core, key).Live; {
				require.True(t, time.Now().Before(deadline), "the member has not caught up on %q", key)
				require.NoError(t, core.Sleep(t.Context(), time.Second))
			}
		}
	}
}

// TestFullMemberRunsAHost does what a host and its operator do, all at the full member.
func TestFullMemberRunsAHost(t *testing.T) { ringtest.Virtual(t, testFullMemberRunsAHost) }

func testFullMemberRunsAHost(t *testing.T) {
	r := openFillableRing(t, 3)
	r.setFull(0, true)
	runHostAt(t, r.nodes[0], r.nodes[1])
}

// runHostAt takes a lock, writes, follows the feed, takes a snapshot and restores one at n.
func runHostAt(t *testing.T, n, other *Node) {
	host, ctx := hostAt(t, n), within(t, 3*testTimeout)
	lock := func() (backend.Lock, backend.Fence) {
		held, err := host.Lock(ctx, backend.LockOptions{Key: "leader", Value: []byte("me"), Own: backend.SessionOptions{TTL: time.Hour, LockDelay: time.Millisecond}})
		require.NoError(t, err)
		require.NoError(t, host.Fence(ctx, backend.FenceOf(held)))
		return held, backend.FenceOf(held)
	}
	held, fence := lock()
	feed, err := host.Changes(ctx, backend.ChangesQuery{Prefix: "app/"})
	require.NoError(t, err)
	keys := numberedKeys("app/", 20)
	for _, key := range keys {
		_, err := host.Put(ctx, key, []byte("first"), backend.PutOptions{Fence: fence})
		require.NoError(t, err)
	}
	feed, err = host.Changes(ctx, backend.ChangesQuery{Prefix: "app/", Cursor: feed.Cursor})
	require.NoError(t, err)
	require.ElementsMatch(t, keys, feed.Keys)

	before := ringtest.Held(t, other.core, keys[1])
	require.NoError(t, held.Unlock(ctx))
	held, fence = lock()
	_, err = host.Changes(ctx, backend.ChangesQuery{Prefix: "app/"})
	require.NoError(t, err)
	_, err = other.List(ctx, backend.ListQuery{Prefix: "app/"})
	require.NoError(t, err)
	require.Equal(t, before, ringtest.Held(t, other.core, keys[1]), "a key was rewritten only because the full member lacks it")
	require.NoError(t, host.Delete(ctx, keys[0], backend.DeleteOptions{Fence: fence}))
	require.NoError(t, held.Unlock(ctx))

	require.NoError(t, n.ReadInstant(ctx, func(at ringadmin.Instance) error {
		saved := 0
		err := at.Each("app/", true, func(*ringadmin.InstantEntry) error { saved++; return nil })
		require.Equal(t, len(keys)-1, saved)
		return err
	}))
	_, err = n.Restore(ctx, replaceAll, backup("saved", nil))
	require.NoError(t, err)
	require.Equal(t, map[string]int{"saved": backupKeys}, countByValue(t, host))
}

// exhaustDisk leaves a member's store without free space and without its reserve.
func exhaustDisk(t *testing.T, n *Node, disk *quotafs.FS) *Node {
	require.NoError(t, n.Close())
	require.NoError(t, disk.RemoveAll("data/reserve"))
	disk.SetFree(100 << 10)
	cfg := Config{Name: n.cfg.Name, Seeds: n.cfg.Seeds}
	useSmallDisk(&cfg, disk)
	n = openNode(t, cfg)
	waitReady(t, n)
	_ = n.core.Store.Reclaim(within(t, testTimeout)) // waits until the logs of the first run are removed
	disk.SetFree(1 << 20)
	eventually(t, func() bool { return n.core.DiskFull() && n.core.Store.Exhausted() }, "the store detects that the disk is exhausted")
	return n
}

func TestExhaustedMemberServesWhileAQuorumHasRoom(t *testing.T) {
	ringtest.Virtual(t, testExhaustedMemberServes)
}

func testExhaustedMemberServes(t *testing.T) {
	nodes, disks := openOnSmallDisks(t, 3)
	put(t, nodes[2], "old", "old")
	n := exhaustDisk(t, nodes[2], disks[2])
	before := ringtest.Held(t, n.core, "old")
	for _, w := range diskWrites {
		require.NoError(t, w.do(within(t, testTimeout), n, "old", []byte("new")), w.name)
	}
	require.Equal(t, "new", get(t, n, "old"))
	require.Equal(t, before, ringtest.Held(t, n.core, "old"))
	for i := range 20 { // far more than its disk has left
		_, err := putBulk(t, n, i)
		require.NoError(t, err)
	}
	require.NoError(t, deleteBulkTree(within(t, testTimeout), n))
	requireNoBulk(t, n)
	runHostAt(t, n, nodes[0])
}

// TestExhaustedOwnerStrandsNoWrite overwrites a value that needs an exhausted owner. Gossip only says that it is full.
func TestExhaustedOwnerStrandsNoWrite(t *testing.T) {
	ringtest.Virtual(t, testExhaustedOwnerStrandsNoWrite)
}

func testExhaustedOwnerStrandsNoWrite(t *testing.T) {
	nodes, disks := openOnSmallDisks(t, 2)
	put(t, nodes[0], "k", "old")
	exhausted := exhaustDisk(t, nodes[1], disks[1])
	eventually(t, func() bool { return strings.Contains(problems(t, nodes[0]), "nearly full") }, "m0 hears of m1")
	require.Equal(t, "old", get(t, nodes[0], "k"))
	for _, n := range []*Node{nodes[0], exhausted} {
		_, err := n.Put(within(t, testTimeout), "k", []byte("new"), backend.PutOptions{})
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.Equal(t, "old", get(t, n, "k"))
	}
	require.NoError(t, nodes[0].Delete(within(t, testTimeout), "k", backend.DeleteOptions{}))
}

func TestWritesAreRefusedWithoutAQuorumWithRoom(t *testing.T) {
	for _, c := range []struct{ members, full, down int }{{1, 1, 0}, {2, 1, 0}, {3, 2, 0}, {3, 3, 0}, {3, 1, 1}, {5, 3, 0}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) { testWritesAreRefused(t, c.members, c.full, c.down) })
		})
	}
}

func testWritesAreRefused(t *testing.T, members, full, down int) {
	r := openFillableRing(t, members)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{r.nodes[0].GossipAddr()}})
	waitReady(t, client)
	fill(t, r.nodes[:1], []string{"k/a", "k/a-2", "k/b", "k/c"})
	ringtest.AwaitInSync(t, cores(r.nodes), []string{"k/a", "k/a-2", "k/b", "k/c"})
	for i := range full {
		r.setFull(i, true)
	}
	running := append([]*Node{client}, r.nodes[:members-down]...)
	for _, n := range r.nodes[members-down:] {
		require.NoError(t, n.Close())
	}
	for _, n := range running {
		for i, m := range r.nodes {
			if m != n && (i < full || i >= members-down) {
				r.awaitAvoided(n, i, true)
			}
		}
	}
	for _, n := range running {
		r.proposers.Clear()
		for _, w := range diskWrites {
			var err error
			took := trips(func() { err = w.do(within(t, testTimeout), n, "new", []byte("v")) })
			require.ErrorIs(t, err, backend.ErrNotReady, "%s at %s", w.name, n.cfg.Name)
			require.ErrorContains(t, err, "nearly full")
			require.ErrorContains(t, err, "Delete keys")
			var refusal *backend.Error
			require.ErrorAs(t, err, &refusal)
			require.Positive(t, refusal.Owners, "%s at %s seems to be that node's fault", w.name, n.cfg.Name)
			require.Less(t, took, 25, "%s at %s waited for a timeout", w.name, n.cfg.Name)
		}
		for proposer := range r.proposers.Range {
			own := proposer == n.core.ID.Node()
			require.True(t, own || n == client, "%s left the refusal to another member, which might run 0.4.0", n.cfg.Name)
		}
	}
	for _, n := range running[1:] {
		require.Zero(t, ringtest.Held(t, n.core, "new"), "a refused write is stranded at %s", n.cfg.Name)
	}

	n := running[len(running)-1]
	for _, w := range diskWrites {
		took := trips(func() {
			require.NoError(t, w.do(within(t, testTimeout), n, "k/a", []byte("new")), "%s of the same size", w.name)
		})
		require.Less(t, took, 25, "%s of the same size waited for a timeout", w.name)
	}
	require.NoError(t, n.Delete(within(t, testTimeout), "k/b", backend.DeleteOptions{}))
	require.NoError(t, n.Delete(within(t, testTimeout), "k/c", backend.DeleteOptions{Fence: testFence}))
	_, err := n.Txn(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: "k/"}})
	require.NoError(t, err)
}

// TestDeletesOfKeysThatAFullMemberLacks loses a member after another one has fallen behind.
func TestDeletesOfKeysThatAFullMemberLacks(t *testing.T) {
	ringtest.Virtual(t, testDeletesOfKeysThatAFullMemberLacks)
}

func testDeletesOfKeysThatAFullMemberLacks(t *testing.T) {
	r := openFillableRing(t, 3)
	r.setFull(0, true)
	n, keys := r.nodes[0], []string{"plain", "fenced", "txn/a", "txn/b"}
	fill(t, r.nodes[:1], keys)
	require.NoError(t, r.nodes[2].Close())
	require.NoError(t, core.Sleep(t.Context(), time.Minute))
	ctx := within(t, testTimeout)
	require.NoError(t, n.Delete(ctx, "plain", backend.DeleteOptions{}))
	require.NoError(t, n.Delete(ctx, "fenced", backend.DeleteOptions{Fence: testFence}))
	_, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDelete, Key: "txn/a"}, {Verb: backend.VerbDelete, Key: "txn/b"}})
	require.NoError(t, err)
	for _, key := range keys {
		require.Empty(t, get(t, n, key))
	}
}

// TestContendedKeyAtAFullMember has all members write the same keys, whichever of them is their first owner.
func TestContendedKeyAtAFullMember(t *testing.T) { ringtest.Virtual(t, testContendedKeyAtAFullMember) }

func testContendedKeyAtAFullMember(t *testing.T) {
	r := openFillableRing(t, 3)
	r.setFull(0, true)
	for _, w := range diskWrites[:2] {
		keys, total := numberedKeys(w.name, 6), 0
		for _, key := range keys {
			total += trips(func() {
				require.NoError(t, core.ForEach(len(r.nodes), func(i int) (err error) {
					for size := 1; size <= 20 && err == nil; size++ {
						err = w.do(within(t, testTimeout), r.nodes[i], key, make([]byte, size))
					}
					return err
				}))
			})
		}
		require.Less(t, total/len(keys), 110, "mean round trips of 20 times %s", w.name)
	}
}

// TestWritesBeforeGossipReportsAFullDisk writes at the moment at which a disk fills up.
func TestWritesBeforeGossipReportsAFullDisk(t *testing.T) {
	for _, w := range diskWrites {
		t.Run(w.name, func(t *testing.T) {
			ringtest.Virtual(t, func(t *testing.T) { testWritesBeforeGossip(t, w) })
		})
	}
}

func testWritesBeforeGossip(t *testing.T, w diskWrite) {
	r := openFillableRing(t, 3)
	client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{r.nodes[0].GossipAddr()}})
	waitReady(t, client)
	all := append([]*Node{client}, r.nodes...)
	// believe sets what the other nodes know about the disk of m0, as if its announcement were late.
	believe := func(full bool) {
		g := r.nodes[0].core.Gossip.Self()
		g.Full, g.State = full, gossip.Alive
		for _, n := range []*Node{client, r.nodes[1], r.nodes[2]} {
			n.core.Peers.OnGossip(g)
			n.core.Peers.Notify()
		}
	}
	r.setFull(0, true)
	eventually(t, func() bool { return client.core.Peers.Full(r.nodes[0].core.ID.Node()) }, "the client hears of m0")
	believe(false)
	for _, n := range all {
		for _, key := range numberedKeys(n.cfg.Name+"/", 5) {
			for _, value := range []string{"v", "vv"} {
				took := trips(func() { require.NoError(t, w.do(within(t, testTimeout), n, key, []byte(value))) })
				require.Less(t, took, 25, "a write at %s waited for a timeout", n.cfg.Name)
			}
		}
	}

	// No quorum has room now. A write may still succeed, but it must not be left half done.
	believe(true)
	for _, n := range all {
		r.setFull(1, false)
		r.setFullUnannounced(1, true)
		key := "late/" + n.cfg.Name
		want := "v"
		var err error
		took := trips(func() { err = w.do(within(t, testTimeout), n, key, []byte(want)) })
		require.Less(t, took, 50, "at %s", n.cfg.Name)
		if err != nil {
			require.ErrorIs(t, err, backend.ErrNotReady, "at %s", n.cfg.Name)
			want = ""
		}
		require.Less(t, trips(func() { require.Equal(t, want, get(t, r.nodes[2], key)) }), 25)
		r.setFull(1, true)
	}
}

// takeLock acquires a lock with a value, as a server does to become active.
func takeLock(t *testing.T, n *Node, key string) error {
	session, err := n.CreateSession(within(t, testTimeout), backend.SessionOptions{TTL: time.Hour})
	require.NoError(t, err)
	_, err = n.Txn(within(t, testTimeout), []backend.TxnOp{{Verb: backend.VerbLock, Key: key, Value: []byte("me"), Session: session.ID}})
	return err
}

// A server that cannot announce itself serves neither reads nor the deletes that would free space.
func TestServerTakesOverOnFullDisks(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 3)
		for i := range r.nodes {
			r.setFull(i, true)
		}
		client := openNode(t, Config{Name: "client", Role: RoleClient, Seeds: []string{r.nodes[0].GossipAddr()}})
		waitReady(t, client)
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
		for _, n := range []*Node{r.nodes[0], client} {
			refused := func(key string) {
				for _, w := range diskWrites {
					require.ErrorIs(t, w.do(within(t, testTimeout), n, key, []byte("v")), backend.ErrNotReady, w.name)
				}
			}
			refused("core/leader/early")
			require.NoError(t, takeLock(t, n, n.cfg.Name+"/lock"))
			for _, w := range diskWrites {
				key := n.cfg.Name + "/" + w.name
				require.NoError(t, w.do(within(t, testTimeout), n, key, []byte("v")), w.name)
				require.Equal(t, "v", get(t, r.nodes[1], key))
			}
			require.NoError(t, core.Sleep(t.Context(), 6*time.Minute))
			refused("core/leader/late")
		}
	})
}

func TestTakeoversStoreLittleOnFullDisks(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 3)
		for i := range r.nodes {
			r.setFull(i, true)
		}
		require.NoError(t, core.Sleep(t.Context(), 10*time.Second))
		const kib = 1 << 10
		stored := func(takeover string) (total int) {
			require.NoError(t, takeLock(t, r.nodes[0], takeover))
			for ; ; total++ {
				_, err := r.nodes[0].Put(within(t, testTimeout), fmt.Sprint(takeover, "/", total), make([]byte, kib), backend.PutOptions{})
				if err != nil {
					require.ErrorIs(t, err, backend.ErrNotReady)
					return total
				}
			}
		}
		require.InDelta(t, 200, stored("first"), 20)
		require.NoError(t, core.Sleep(t.Context(), 30*time.Second))
		require.InDelta(t, 6, stored("second"), 2)
		require.Len(t, listNames(t, r.nodes[1], backend.ListQuery{Separator: "/"}), 4, "no refused write is left half done")

		// Vault retries a takeover every second.
		for try := 0; stored(fmt.Sprint("retry", try)) == 0; try++ {
			require.Less(t, try, 10)
			require.NoError(t, core.Sleep(t.Context(), time.Second))
		}
	})
}

// A value that only the member with room had accepted would make its key, its folder and snapshots unreadable.
func TestTakeoverLeavesNothingBesideExhaustedDisks(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
			disk := quotafs.New(smallDiskBytes)
			if i > 0 {
				disk.SetFree(2 << 20)
			}
			useSmallDisk(cfg, disk)
		})
		for _, n := range nodes[1:] {
			waitReady(t, n)
			eventually(t, func() bool { return n.core.Disks().Exhausted && nodes[0].core.Peers.Full(n.core.ID.Node()) }, "the disk is exhausted")
		}
		require.ErrorIs(t, takeLock(t, nodes[0], "lock"), backend.ErrNotReady)
		require.Zero(t, ringtest.Held(t, nodes[0].core, "lock"))
		nodes[0].replica.Excuse(within(t, testTimeout), nodes[0].core.State(), []string{"leader"})
		_, err := nodes[0].Put(within(t, testTimeout), "leader", []byte("v"), backend.PutOptions{})
		require.ErrorIs(t, err, backend.ErrNotReady)
		require.False(t, ringtest.Held(t, nodes[0].core, "leader").Live)
	})
}

// Vault marks a token, a lease or a mount before it deletes it, and remembers a mark that it has failed to store.
func TestFullRingTakesASlightlyLargerValue(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		r := openFillableRing(t, 3, func(*Config) {})
		n := r.nodes[0]
		const size, growth = 1000, 64
		for _, w := range diskWrites {
			require.NoError(t, w.do(within(t, testTimeout), n, w.name, make([]byte, size)))
			ringtest.AwaitInSync(t, cores(r.nodes), []string{w.name})
		}
		for i, m := range r.nodes {
			r.setFull(i, true)
			eventually(t, func() bool { return n.core.Peers.Full(m.core.ID.Node()) }, "m0 hears of m%d", i)
		}
		for _, w := range diskWrites {
			require.ErrorIs(t, w.do(within(t, testTimeout), n, w.name, make([]byte, size+growth+1)), backend.ErrNotReady, w.name)
			require.NoError(t, w.do(within(t, testTimeout), n, w.name, make([]byte, size+growth)), w.name)
		}
	})
}
