package chord

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// openThreeOnDisk bootstraps a ring of three members with data directories.
func openThreeOnDisk(t *testing.T, change func(i int, cfg *Config)) []*Node {
	t.Helper()
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if cfg.Memory, cfg.DataDir = false, t.TempDir(); change != nil {
			change(i, cfg)
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	return nodes
}

// startAgain starts a closed node on its data directory.
func startAgain(t *testing.T, closed *Node, seeds ...*Node) *Node {
	t.Helper()
	cfg := closed.cfg
	cfg.GossipAddr, cfg.SyncRate, cfg.Seeds = closed.GossipAddr(), 0, nil
	for _, n := range seeds {
		cfg.Seeds = append(cfg.Seeds, n.GossipAddr())
	}
	return openNode(t, cfg)
}

// beginSlowJoin starts members that copy very slowly, and waits until nodes have entered the ring change.
func beginSlowJoin(t *testing.T, nodes []*Node, count int, dropVote func(vote.Kind) bool) (joiners []*Node) {
	t.Helper()
	fill(t, nodes, numberedKeys("k/", 500))
	joiners = make([]*Node, count)
	var wg sync.WaitGroup
	for i := range joiners {
		cfg := Config{Name: fmt.Sprint("j", i), DataDir: t.TempDir(), Seeds: []string{nodes[0].GossipAddr()}, SyncRate: minRate, dropVote: dropVote}
		wg.Go(func() { joiners[i] = openNode(t, cfg) })
	}
	wg.Wait()
	for _, n := range nodes {
		eventually(t, func() bool { return n.core.State().Placement.Configuration().Joint() }, "%s enters the ring change", n.cfg.Name)
	}
	require.Len(t, nodes[0].core.State().Placement.Configuration().New.Members, len(nodes)+count, "all join in one change")
	return joiners
}

// TestOldMembersServeAfterRestartWithoutJoiners restarts a ring while it grows from three members to six. The
// joiners stay down. The three have every key, and may roll the change back on their own.
func TestOldMembersServeAfterRestartWithoutJoiners(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, nil)
		for _, n := range append(nodes, beginSlowJoin(t, nodes, 3, nil)...) {
			require.NoError(t, n.Close())
		}
		var restarted []*Node
		for _, n := range nodes {
			restarted = append(restarted, startAgain(t, n, nodes...))
		}
		_, err := restarted[0].Get(within(t, time.Minute), "k/00001", backend.GetOptions{})
		require.NoError(t, err, "all three old members have been up for a minute")
	})
}

// TestReadsAvoidMemberThatWasDownAtStart restarts a member while another is down.
func TestReadsAvoidMemberThatWasDownAtStart(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, nil)
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return time.Millisecond, true })
		closeAndAwaitDead(t, nodes[1], nodes[2])
		require.NoError(t, nodes[0].Close())
		n := startAgain(t, nodes[0], nodes[1])
		put(t, n, "k", "v")
		for _, key := range numberedKeys("k/", 20) {
			began := time.Now()
			get(t, n, key)
			require.Less(t, time.Since(began), 4*time.Millisecond, "a get takes one round trip of virtual time")
		}
		peers, down := n.core.Peers, nodes[2].ID().Node()
		require.False(t, peers.Usable(down))
		require.True(t, peers.Avoided(down))

		startAgain(t, nodes[2], n)
		eventually(t, func() bool { return peers.Usable(down) && !peers.Avoided(down) }, "m2 is asked again")
	})
}

// TestMemberVotesAfterSecondJoin stops a member during its join, and starts it again after the rollback.
func TestMemberVotesAfterSecondJoin(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		nodes := openThreeOnDisk(t, nil)
		var asked atomic.Int64
		joiner := beginSlowJoin(t, nodes, 1, func(kind vote.Kind) bool {
			if kind == vote.MsgVote {
				asked.Add(1)
			}
			return false
		})[0]
		closeAndAwaitDead(t, nodes[0], joiner)
		awaitMembers(t, nodes, "m0", "m1", "m2")
		for _, n := range nodes {
			eventually(t, func() bool {
				_, known := n.core.Peers.ZoneOf(joiner.ID(), 0)
				return !known
			}, "%s forgets the joiner", n.cfg.Name)
		}

		awaitMembers(t, append(nodes, startAgain(t, joiner, nodes...)), "j0", "m0", "m1", "m2")
		require.NoError(t, core.Sleep(t.Context(), time.Second))
		for _, n := range nodes {
			before := asked.Load()
			_, err := n.Txn(within(t, testTimeout), setOps("v", n.cfg.Name+"/a", n.cfg.Name+"/b"))
			require.NoError(t, err)
			eventually(t, func() bool { return asked.Load() > before }, "%s asks the new member to vote", n.cfg.Name)
		}
	})
}

// keepCalling calls f again and again until the test ends.
func keepCalling(t *testing.T, f func(ctx context.Context)) {
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for core.Sleep(t.Context(), time.Millisecond) == nil {
			f(t.Context())
		}
	})
}

// TestVoteStatusesAreDeletedBesideSlowDisk commits transactions while one member's syncs take 400 ms. It runs
// in real time, because Pebble holds a mutex during a sync.
func TestVoteStatusesAreDeletedBesideSlowDisk(t *testing.T) {
	t.Parallel()
	var slow atomic.Bool
	n := openThreeOnDisk(t, func(i int, cfg *Config) {
		cfg.env.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if i == 2 && slow.Load() && (op.Kind == errorfs.OpFileSync || op.Kind == errorfs.OpFileSyncData) {
				_ = core.Sleep(t.Context(), 400*time.Millisecond) // the disk recovers when the test ends
			}
			return nil
		}))
	})[0]
	slow.Store(true)
	commits := 0
	keepCalling(t, func(ctx context.Context) {
		commits++
		_, _ = n.Txn(ctx, setOps("v", fmt.Sprint("a/", commits), fmt.Sprint("b/", commits)))
	})
	const oldest = 20
	eventually(t, func() bool {
		page, err := n.core.Store.Scan(t.Context(), store.ScanOptions{Prefix: register.VotePrefix, Limit: oldest})
		require.NoError(t, err)
		return len(page.Cells) == oldest && !slices.ContainsFunc(page.Cells, func(c store.KeyCell) bool { return c.Cell.Value.Live })
	}, "the oldest statuses are deleted while writes continue")
}

// TestGetTreeUnderConstantWrites reads a prefix of eight keys, each of which has one writer.
func TestGetTreeUnderConstantWrites(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		ringtest.SetRoute(t, func(simnet.Packet) (time.Duration, bool) { return 20 * time.Millisecond, true })
		nodes := openThreeOnDisk(t, nil)
		for i := range 8 {
			key := fmt.Sprint("p/", i)
			put(t, nodes[i%2], key, "v")
			keepCalling(t, func(ctx context.Context) { _, _ = nodes[i%2].Put(ctx, key, nil, backend.PutOptions{}) })
		}
		tree := backend.TxnOp{Verb: backend.VerbGetTree, Key: "p/"}
		for _, ops := range [][]backend.TxnOp{{tree}, {tree}, {tree, {Verb: backend.VerbGet, Key: "p/0"}}} {
			res, err := nodes[2].Txn(within(t, 10*time.Second), ops)
			require.NoError(t, err)
			require.Len(t, res.Results, 7+len(ops))
		}
	})
}

// TestLeaveWaitsUntilTheRingCanDoWithoutIt shrinks a ring of two. The member that stays fails after it has
// accepted the final configuration, and before it has entered it.
func TestLeaveWaitsUntilTheRingCanDoWithoutIt(t *testing.T) {
	t.Parallel()
	for name, restarts := range map[string]bool{"the leaver keeps running": false, "the leaver restarts": true} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes := openMembers(t, 2, 2, func(_ int, cfg *Config) { cfg.Memory, cfg.DataDir, cfg.SyncRate = false, t.TempDir(), minRate })
			stays, leaves := nodes[0], nodes[1]
			fill(t, nodes, numberedKeys("k/", 500))
			left := make(chan error, 1)
			go func() { left <- nodes[1].Leave(t.Context()) }()
			eventually(t, func() bool { return stays.core.State().Placement.Configuration().Joint() }, "the ring change begins")
			waits := func() bool { return strings.Contains(status(t, leaves).Change, "waiting for m0 to enter epoch 3") }

			joint := stays.core.State().Placement.Configuration()
			require.NoError(t, stays.membership.ActivateIf(joint, func() error { // it enters no configuration in the meantime
				stays.SetRates(1<<30, 1<<20)
				eventually(t, waits, "the leaver says whom it is waiting for")
				stays.core.Fail(errors.New("stopped by the test"))
				return stays.core.Store.Close()
			}))
			require.NoError(t, stays.Close())
			require.Empty(t, left, "Leave has returned")
			if restarts {
				require.NoError(t, leaves.Close())
				require.Error(t, <-left)
				leaves = startAgain(t, leaves, stays)
				require.Equal(t, nodes[1].ID(), leaves.ID(), "it has kept its directory")
				eventually(t, waits, "it is still waiting")
			}

			require.Equal(t, "k/00001", get(t, startAgain(t, stays, leaves), "k/00001"))
			if restarts {
				eventually(t, func() bool { return errors.As(leaves.Err(), new(*RemovedError)) }, "it ends as a removed member does")
			} else {
				require.NoError(t, <-left)
			}
			require.NoError(t, leaves.Close())
			require.NotEqual(t, leaves.ID(), startAgain(t, leaves).ID(), "the next start empties the directory")
		})
	}
}

// TestLevelWaitsForClientAfterAllMembersRestart upgrades all members at once, while a client of the previous
// version keeps running. A ring of one cannot be upgraded in any other way.
func TestLevelWaitsForClientAfterAllMembersRestart(t *testing.T) {
	t.Parallel()
	for _, members := range []int{1, 3} {
		ringtest.RunVirtual(t, fmt.Sprint(members), func(t *testing.T) {
			nodes := openMembers(t, members, members, func(_ int, cfg *Config) {
				cfg.Memory, cfg.DataDir, cfg.level, cfg.GossipProfile = false, t.TempDir(), 2, "lan"
			})
			client := openNode(t, Config{Name: "c", Role: RoleClient, Seeds: []string{nodes[0].GossipAddr()}, level: 2, GossipProfile: "lan"})
			put(t, client, "k", "v")
			require.NoError(t, core.Sleep(t.Context(), 10*time.Second)) // until gossip has no more news to spread
			for _, n := range nodes {
				require.NoError(t, n.Close())
			}
			var upgraded *Node
			for i, n := range nodes {
				n.cfg.level, n.cfg.MeshAddr = 3, n.MeshAddr()
				upgraded = startAgain(t, n, nodes[:i]...)
			}
			eventually(t, func() bool {
				shown, err := upgraded.Ring(within(t, testTimeout))
				require.NoError(t, err)
				require.Equal(t, 2, shown.Level)
				return strings.Contains(shown.Upgrade, "waiting for c (client")
			}, "the client holds the level back")
			_, err := client.Get(within(t, 20*time.Second), "k", backend.GetOptions{})
			require.NoError(t, err, "the ring is at level %d", status(t, upgraded).Level)
			require.NoError(t, client.Close())
			eventually(t, func() bool { return status(t, upgraded).Level == 3 }, "the level rises without the client")
		})
	}
}
