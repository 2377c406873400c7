package chord

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/testutil/quotafs"
)

// TestFullDisk checks that a full member stores no new data but accepts deletes, and that writes continue while
// the others are a quorum. With two full members, such writes fail until space is available again.
func TestFullDisk(t *testing.T) { ringtest.Virtual(t, testFullDisk) }

func testFullDisk(t *testing.T) {
	var full [3]atomic.Bool
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		cfg.Memory, cfg.DataDir = false, t.TempDir()
		cfg.measureDisk = func() store.Space {
			if full[i].Load() {
				return store.Space{Free: 1, Total: 100 << 30}
			}
			return store.Space{Free: 50 << 30, Total: 100 << 30}
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	put(t, nodes[0], "old", "some value")
	full[0].Store(true)
	eventually(t, func() bool {
		return nodes[0].core.DiskFull() && strings.Contains(problems(t, nodes[1]), `the disk of "m0" is nearly full`)
	}, "the other member learns of the new state")
	put(t, nodes[0], "new", "v")
	put(t, nodes[0], "old", "smaller")
	began := time.Now()
	for range 20 {
		put(t, nodes[1], "new", "v")
	}
	require.Less(t, time.Since(began), time.Second, "writes waited for the full member")
	require.Equal(t, "v", get(t, nodes[0], "new"))
	require.NoError(t, nodes[0].Delete(within(t, testTimeout), "old", backend.DeleteOptions{}))
	put(t, nodes[1], "given", "v")
	require.Zero(t, ringtest.Held(t, nodes[0].core, "given"))
	_, left, err := nodes[1].repair.CopyKeys(within(t, testTimeout), 1, nodes[1].core.ID.Node(), nodes[0].core.ID.Node(), []string{"given"}, core.NewLimiter(4<<20))
	require.NoError(t, err)
	require.Equal(t, map[string]register.Outcome{"given": register.Overloaded}, left)
	require.NoError(t, ringtest.CompareAll(nodes[1].repair.NewComparison(within(t, testTimeout), nodes[0].ID())))
	require.Zero(t, ringtest.Held(t, nodes[0].core, "given"), "anti-entropy copied a key to the full member")

	full[1].Store(true)
	eventually(t, func() bool { return nodes[1].core.DiskFull() }, "the second member's disk is full")
	_, err = nodes[2].Put(within(t, 2*time.Second), "more", []byte("v"), backend.PutOptions{})
	require.ErrorIs(t, err, backend.ErrNotReady)
	require.NoError(t, nodes[2].Delete(within(t, testTimeout), "new", backend.DeleteOptions{}))
	full[0].Store(false)
	full[1].Store(false)
	eventually(t, func() bool { return !nodes[0].core.DiskFull() && !nodes[1].core.DiskFull() }, "both members have free space again")
	put(t, nodes[0], "more", "v2")
	require.Equal(t, "v2", get(t, nodes[1], "more"))
}

const (
	smallDiskBytes = 96 << 20
	bulkValueBytes = 200_000
)

// useSmallDisk places a member's store on a size-limited file system.
func useSmallDisk(cfg *Config, disk *quotafs.FS) {
	cfg.Memory, cfg.DataDir = false, "data"
	cfg.env.FS = disk
}

// openOnSmallDisks opens a ring whose members each have a small disk.
func openOnSmallDisks(t *testing.T, members int) (nodes []*Node, disks []*quotafs.FS) {
	nodes = openMembers(t, members, members, func(_ int, cfg *Config) {
		disks = append(disks, quotafs.New(smallDiskBytes))
		useSmallDisk(cfg, disks[len(disks)-1])
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	return nodes, disks
}

// putBulk stores a value that does not compress, and returns its key.
func putBulk(t *testing.T, n *Node, i int) (string, error) {
	key, value := fmt.Sprintf("bulk/%04d", i), make([]byte, bulkValueBytes)
	_, _ = rand.NewChaCha8([32]byte{byte(i), byte(i >> 8)}).Read(value)
	_, err := n.Put(within(t, testTimeout), key, value, backend.PutOptions{})
	return key, err
}

// fillDisk stores values until the member refuses one. The stored values take more space than remains free.
func fillDisk(t *testing.T, n *Node) (keys []string) {
	for {
		key, err := putBulk(t, n, len(keys))
		switch {
		case err == nil:
			keys = append(keys, key)
		case len(keys)*bulkValueBytes < smallDiskBytes*45/100:
			// A compaction is using the space temporarily.
			require.ErrorContains(t, err, "nearly full")
			eventually(t, func() bool { n.core.UpdateDiskSpace(); return !n.core.DiskFull() }, "the compaction ends")
		default:
			require.ErrorContains(t, err, "nearly full")
			return keys
		}
	}
}

func requireNoBulk(t *testing.T, n *Node) {
	t.Helper()
	left, err := n.List(within(t, testTimeout), backend.ListQuery{Prefix: "bulk/"})
	require.NoError(t, err)
	require.Empty(t, left.Items)
	require.NoError(t, n.Err())
}

func deleteBulkTree(ctx context.Context, n *Node) error {
	_, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: "bulk/"}})
	return err
}

// TestDeletesFitOnAFullDisk deletes more data than the disk has free space, using each kind of delete that
// rewrites the old values.
func TestDeletesFitOnAFullDisk(t *testing.T) {
	kinds := map[string]func(t *testing.T, n *Node, keys []string){
		"tree": func(t *testing.T, n *Node, _ []string) {
			require.NoError(t, deleteBulkTree(within(t, testTimeout), n))
		},
		"interactive transaction": func(t *testing.T, n *Node, keys []string) {
			tx, err := n.Begin(within(t, testTimeout), backend.TxOptions{})
			require.NoError(t, err)
			for _, key := range keys {
				require.NoError(t, tx.Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
			}
			require.NoError(t, tx.Commit(within(t, testTimeout)))
		},
		"fenced": func(t *testing.T, n *Node, keys []string) {
			for _, key := range keys {
				require.NoError(t, n.Delete(within(t, testTimeout), key, backend.DeleteOptions{Fence: testFence}))
			}
		},
	}
	if testing.Short() {
		// TestFullRingRecoversByItself also deletes in a transaction.
		delete(kinds, "tree")
		delete(kinds, "interactive transaction")
	}
	for name, deleteAll := range kinds {
		t.Run(name, func(t *testing.T) {
			nodes, disks := openOnSmallDisks(t, 1)
			keys := fillDisk(t, nodes[0])
			disks[0].SetFree(4 << 20)
			deleteAll(t, nodes[0], keys)
			requireNoBulk(t, nodes[0])
		})
	}
}

// TestFullRingRecoversByItself deletes a tree from three full members and checks that their disks are then
// no longer full.
func TestFullRingRecoversByItself(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		nodes, disks := openOnSmallDisks(t, 3)
		for i := range 180 {
			_, err := putBulk(t, nodes[0], i)
			require.NoError(t, err)
		}
		for _, disk := range disks {
			disk.SetFree(10 << 20)
		}
		require.NoError(t, deleteBulkTree(within(t, testTimeout), nodes[1]))
		for _, n := range nodes {
			eventually(t, func() bool { n.core.UpdateDiskSpace(); return !n.core.DiskFull() }, "the member has free space again")
			requireNoBulk(t, n)
		}
	})
}

// TestExhaustedMemberAcceptsPlainDeletes starts a member without its reserve file on an almost completely
// full disk.
func TestExhaustedMemberAcceptsPlainDeletes(t *testing.T) {
	nodes, disks := openOnSmallDisks(t, 1)
	keys := fillDisk(t, nodes[0])
	require.NoError(t, nodes[0].core.Store.Reclaim(within(t, testTimeout))) // no garbage is left to free later
	require.NoError(t, nodes[0].Close())
	require.NoError(t, disks[0].RemoveAll("data/reserve"))
	disks[0].SetFree(100 << 10)
	cfg := Config{Name: "m0"}
	useSmallDisk(&cfg, disks[0])
	n := openNode(t, cfg)
	waitReady(t, n)
	_ = n.core.Store.Reclaim(within(t, testTimeout)) // waits until the logs of the first run are removed
	disks[0].SetFree(1 << 20)
	eventually(t, n.core.Store.Exhausted, "the store detects that the disk is exhausted")

	_, err := putBulk(t, n, 0)
	require.ErrorContains(t, err, "nearly full", "even a value of the same size should be refused")
	require.ErrorContains(t, takeLock(t, n, "lock"), "nearly full", "a takeover has its allowance only while there is some room")
	require.ErrorIs(t, deleteBulkTree(within(t, testTimeout), n), backend.ErrTooLarge)
	err = n.Delete(within(t, testTimeout), keys[0], backend.DeleteOptions{Fence: testFence})
	require.ErrorContains(t, err, "delete keys without a fence")
	for _, key := range keys {
		require.NoError(t, n.Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
	}
	requireNoBulk(t, n)
	require.NoError(t, n.core.Store.Reclaim(within(t, testTimeout)))
	n.core.UpdateDiskSpace()
	_, err = putBulk(t, n, 0)
	require.NoError(t, err)
}

// TestRefusedWriteDoesNotBlockATreeDelete runs with one member down and one full. A proposer that does not check
// for room has left a value at the third member, and the key cannot be listed until the full member accepts it too.
func TestRefusedWriteDoesNotBlockATreeDelete(t *testing.T) {
	ringtest.Virtual(t, testRefusedWriteDoesNotBlockATreeDelete)
}

func testRefusedWriteDoesNotBlockATreeDelete(t *testing.T) {
	var full atomic.Bool
	var ahead atomic.Int64
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		cfg.Memory, cfg.DataDir = false, t.TempDir()
		cfg.env.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		cfg.measureDisk = func() store.Space {
			if i == 1 && full.Load() {
				return store.Space{Free: 1, Total: 100 << 30}
			}
			return store.Space{Free: 50 << 30, Total: 100 << 30}
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	put(t, nodes[0], "bulk/old", "v")
	require.NoError(t, nodes[2].Close())
	full.Store(true)
	nodes[1].core.UpdateDiskSpace()
	eventually(t, func() bool { return strings.Contains(problems(t, nodes[0]), "nearly full") }, "the other member reports the full disk")
	require.NoError(t, core.Sleep(t.Context(), 10*time.Second)) // every proposer has had time to hear of it
	at := register.Ballot{Time: register.Timestamp(time.Now()), Node: nodes[0].core.ID.Node()}
	value := register.Value{Live: true, Data: []byte("v"), Create: at.Time, Lineage: []register.Past{{Write: at}}}
	ringtest.WriteCells(t, nodes[0].core, []register.Write{{Seq: 1, Key: "bulk/new", Cell: register.Cell{Accepted: at, Value: value}}})
	_, err := nodes[0].Get(within(t, time.Second), "bulk/new", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrNoQuorum, "the full member accepted a write that may still be retried")

	ahead.Store(int64(time.Minute))
	eventually(t, func() bool { return deleteBulkTree(within(t, 5*time.Second), nodes[0]) == nil }, "the tree is deleted")
	requireNoBulk(t, nodes[0])
}

// TestDeleteDuringSnapshotDoesNotFillDisk holds a cut open, so that the old values cannot be freed. The
// transaction must be refused before it exhausts the disk.
func TestDeleteDuringSnapshotDoesNotFillDisk(t *testing.T) {
	nodes, disks := openOnSmallDisks(t, 1)
	n := nodes[0]
	keys := fillDisk(t, n)
	cut, err := n.core.Store.Cut()
	require.NoError(t, err)
	defer cut.Close()
	disks[0].SetFree(0)
	n.core.UpdateDiskSpace()
	require.ErrorIs(t, deleteBulkTree(within(t, testTimeout), n), backend.ErrTooLarge)
	for _, key := range keys {
		require.NoError(t, n.Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
	}
	requireNoBulk(t, n)
}

// TestCompactFreesFullDisk follows the runbook for a full disk: check whether a transactional delete fits,
// delete, compact, and write again.
func TestCompactFreesFullDisk(t *testing.T) {
	nodes, disks := openOnSmallDisks(t, 1)
	n := nodes[0]
	rewriteFits := func(prefix string) bool {
		has, err := n.HasRoomToRewrite(within(t, testTimeout), prefix)
		require.NoError(t, err)
		return has
	}
	keys := fillDisk(t, n)
	disks[0].SetFree(smallDiskBytes / 2)
	n.core.UpdateDiskSpace()
	require.True(t, rewriteFits("bulk/"), "a rewrite should fit on a half-empty disk")
	disks[0].SetFree(1 << 20)
	n.core.UpdateDiskSpace()
	require.False(t, rewriteFits("bulk/"))
	require.True(t, rewriteFits("bulk/000"), "a transaction on ten values should fit")

	report, err := n.Compact(within(t, testTimeout))
	require.NoError(t, err)
	require.True(t, report.Full, "the disk should stay full until keys are deleted")
	// The report counts the reserve, of which a full disk has released a varying part.
	withoutReserve := func(bytes uint64) uint64 {
		pieces, err := disks[0].List("data/reserve")
		require.NoError(t, err)
		for _, name := range pieces {
			info, err := disks[0].Stat("data/reserve/" + name)
			require.NoError(t, err)
			bytes -= uint64(info.Size())
		}
		return bytes
	}
	full := withoutReserve(report.BytesAfter)
	for _, key := range keys {
		require.NoError(t, n.Delete(within(t, testTimeout), key, backend.DeleteOptions{}))
	}
	report, err = n.Compact(within(t, testTimeout))
	require.NoError(t, err)
	require.False(t, report.Full)
	require.Less(t, withoutReserve(report.BytesAfter), full-uint64(len(keys)*bulkValueBytes*9/10))
	_, err = putBulk(t, n, 0)
	require.NoError(t, err)
}

func TestClientHasNothingToCompact(t *testing.T) { ringtest.Virtual(t, testClientHasNothingToCompact) }

func testClientHasNothingToCompact(t *testing.T) {
	member := openRing(t, 1)[0]
	client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{member.GossipAddr()}})
	_, err := client.Compact(within(t, testTimeout))
	require.ErrorIs(t, err, backend.ErrInvalid)
}

// stallDisk blocks all writes to a member's store until resume is called or the test ends.
func stallDisk(t *testing.T, n *Node) (resume func()) {
	stalled, resumed := make(chan struct{}), make(chan struct{})
	resume = sync.OnceFunc(func() { close(resumed) })
	t.Cleanup(resume)
	n.core.Store.Commit(0, nil, func(uint64, error) {
		close(stalled)
		<-resumed
	})
	<-stalled
	return resume
}

// TestStalledDisk checks that all members learn of a stalled disk and continue without it. The affected
// member still serves reads, and tells writers to use another member.
func TestStalledDisk(t *testing.T) { ringtest.Virtual(t, testStalledDisk) }

func testStalledDisk(t *testing.T) {
	nodes := openRing(t, 3)
	stalled, healthy := nodes[0], nodes[1]
	put(t, healthy, "k", "before")
	resume := stallDisk(t, stalled)

	eventually(t, func() bool { return healthy.core.Peers.Slow(stalled.core.ID.Node()) }, "the stalled member is marked as slow")
	eventually(t, func() bool { return stalled.core.Store.Syncing() > core.StallTime/2 }, "the stalled member's high-water mark runs out")
	ended := make(chan error, 1)
	go func() {
		_, err := stalled.Txn(within(t, 50*time.Millisecond), setOps("never", "a", "b"))
		ended <- err
	}()
	eventually(t, func() bool { return len(ended) > 0 }, "the transaction returns at its deadline")
	require.Error(t, <-ended)

	eventually(t, func() bool {
		return slices.Contains(slices.Collect(maps.Values(conditions(healthy))), "stalled")
	}, "the other members detect the stall")
	require.Contains(t, problems(t, healthy), `the disk of "m0" is stalled`)
	require.Contains(t, problems(t, stalled), `the disk of "m0" is stalled`)
	require.Equal(t, "stalled", status(t, stalled).State)
	for _, n := range nodes {
		eventually(t, func() bool { s := status(t, n); return s.Alive == 3 && *s.MayFail == 0 }, "the failure tolerance is 0")
	}
	require.False(t, healthy.core.Peers.Usable(stalled.core.ID.Node()), "fences and expiry would wait for the stalled member")

	_, putErr := stalled.Put(within(t, testTimeout), "k", nil, backend.PutOptions{})
	_, txnErr := stalled.Txn(within(t, testTimeout), setOps("never", "a", "b"))
	_, sessionErr := stalled.CreateSession(within(t, testTimeout), backend.SessionOptions{})
	for _, err := range []error{putErr, txnErr, sessionErr} {
		require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
		require.ErrorContains(t, err, "write at another member")
		require.NotErrorIs(t, err, context.DeadlineExceeded)
	}
	put(t, healthy, "k", "meanwhile")
	require.Equal(t, "meanwhile", get(t, stalled, "k"))

	resume()
	for _, n := range nodes {
		eventually(t, func() bool { s := status(t, n); return s.State == "serving" && *s.MayFail == 1 && s.Problems == nil }, "the member has recovered")
	}
	put(t, stalled, "k", "after")
	require.Equal(t, "after", get(t, healthy, "k"))
	require.Empty(t, get(t, healthy, "a"))
}
