package chord

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
)

// openVoteRing is a ring of three in which m0 has acknowledged a transaction and stopped, while the votes of
// m1 and m2 are still open. The transaction set x/1 and x/2 to "new".
type openVoteRing struct {
	nodes   []*Node
	configs []Config
	// stalled keeps the members from learning the outcome of a vote.
	stalled atomic.Bool
}

// newOpenVoteRing returns such a ring. Its transaction also sets the given internal keys, which must be sorted.
func newOpenVoteRing(t *testing.T, inMemory bool, internal ...string) *openVoteRing {
	t.Helper()
	r := &openVoteRing{}
	r.nodes = openMembers(t, 3, 3, func(_ int, cfg *Config) {
		if cfg.Memory = inMemory; !inMemory {
			cfg.DataDir = t.TempDir()
		}
		cfg.ReapAfter = time.Hour
		cfg.dropVote = func(kind vote.Kind) bool {
			return r.stalled.Load() && (kind == vote.MsgClose || kind == vote.MsgPosition || kind == vote.MsgRepair)
		}
		r.configs = append(r.configs, *cfg)
	})
	for _, n := range r.nodes {
		waitReady(t, n)
	}
	// On a busy machine a member may miss a vote, so try until both have one.
	eventually(t, func() bool {
		r.stalled.Store(false)
		_, err := r.nodes[0].Txn(within(t, testTimeout), setOps("old", "x/1", "x/2"))
		require.NoError(t, err)
		eventually(t, func() bool { return !slices.ContainsFunc(r.nodes, func(n *Node) bool { return hasOpenVote(t, n) }) }, "earlier votes are closed")
		r.stalled.Store(true)
		set := &register.Change{Data: []byte("new")}
		batch := &register.Batch{}
		for _, key := range slices.Concat(internal, []string{"x/1", "x/2"}) {
			batch.Accesses = append(batch.Accesses, register.Access{Key: key, Change: set})
		}
		_, outcome, err := r.nodes[0].replica.Registers(within(t, testTimeout)).Vote(batch)
		require.NoError(t, err)
		return outcome == register.Done && hasOpenVote(t, r.nodes[1]) && hasOpenVote(t, r.nodes[2])
	}, "m1 and m2 have open votes")
	require.NoError(t, r.nodes[0].Close())
	return r
}

func hasOpenVote(t testing.TB, n *Node) bool {
	t.Helper()
	votes, err := n.core.Store.Votes()
	require.NoError(t, err)
	return len(votes) > 0
}

// requireCommitted checks that reads at n return the transaction's values.
func requireCommitted(t *testing.T, n *Node) {
	t.Helper()
	require.Equal(t, []string{"new", "new"}, []string{get(t, n, "x/1"), get(t, n, "x/2")})
}

// snapshotValues returns the values under x/ in a snapshot.
func snapshotValues(ctx context.Context, n *Node) (values []string, err error) {
	err = n.ReadInstant(ctx, func(at ringadmin.Instance) error {
		values = nil
		return at.Each("x/", true, func(e *ringadmin.InstantEntry) error {
			values = append(values, string(e.Value))
			return nil
		})
	})
	return values, err
}

// TestOpenVotesHideNoAcknowledgedTransaction runs each kind of operation while the only records of an
// acknowledged transaction are open votes. It must not end before they are settled.
func TestOpenVotesHideNoAcknowledgedTransaction(t *testing.T) {
	ringtest.Virtual(t, testOpenVotesHideNoAcknowledgedTransaction)
}

func testOpenVotesHideNoAcknowledgedTransaction(t *testing.T) {
	committed := []string{"new", "new"}
	operations := map[string]func(ctx context.Context, n *Node) error{
		"get": func(ctx context.Context, n *Node) error {
			e, err := n.Get(ctx, "x/1", backend.GetOptions{})
			if err == nil {
				require.Equal(t, "new", string(e.Value))
			}
			return err
		},
		"list": func(ctx context.Context, n *Node) error {
			res, err := n.List(ctx, backend.ListQuery{Prefix: "x/", Values: true})
			if err == nil {
				require.Equal(t, committed, []string{string(res.Items[0].Entry.Value), string(res.Items[1].Entry.Value)})
			}
			return err
		},
		"snapshot": func(ctx context.Context, n *Node) error {
			values, err := snapshotValues(ctx, n)
			if err == nil {
				require.Equal(t, committed, values)
			}
			return err
		},
	}
	r := newOpenVoteRing(t, true)
	n := r.nodes[1]
	host := hostAt(t, n)
	lock, err := host.Lock(within(t, testTimeout), backend.LockOptions{Key: "lock"})
	require.NoError(t, err)
	// The votes could carry an older token.
	operations["fence"] = func(ctx context.Context, _ *Node) error { return host.Fence(ctx, backend.FenceOf(lock)) }

	for name, run := range operations {
		require.Error(t, run(within(t, 300*time.Millisecond), n), name)
	}
	stale, err := n.Get(within(t, testTimeout), "x/1", backend.GetOptions{Stale: true})
	require.NoError(t, err)
	require.Equal(t, "old", string(stale.Value), "a stale read does not wait")
	r.stalled.Store(false)
	for name, run := range operations {
		require.NoError(t, run(within(t, testTimeout), n), name)
	}
}

// TestStaleRecordReportsOpenVote checks that a member without a quorum does not vouch for a record that an
// acknowledged transaction may have changed, such as a token that was deleted.
func TestStaleRecordReportsOpenVote(t *testing.T) {
	ringtest.Virtual(t, testStaleRecordReportsOpenVote)
}

func testStaleRecordReportsOpenVote(t *testing.T) {
	r := newOpenVoteRing(t, true, core.AccessPrefix+"token")
	require.NoError(t, r.nodes[2].Close())
	_, err := r.nodes[1].Record(within(t, testTimeout), "token", true)
	require.Equal(t, backend.TxnConflict, backend.CodeOf(err), "%v", err)
	_, err = r.nodes[1].Record(within(t, testTimeout), "other", true)
	require.NoError(t, err)
}

// TestVotesCountAsActivity checks that a member that only votes is not idle. It would rarely probe its peers,
// and so be slow to notice the death of a coordinator.
func TestVotesCountAsActivity(t *testing.T) { ringtest.Virtual(t, testVotesCountAsActivity) }

func testVotesCountAsActivity(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(int, *Config) {})
	for _, n := range nodes {
		waitReady(t, n)
	}
	active, tries := nodes[1].core.Activity.NewProbe(), 0
	eventually(t, func() bool {
		tries++
		batch := &register.Batch{Accesses: []register.Access{{Key: fmt.Sprint("x/", tries), Change: &register.Change{}}}}
		_, _, err := nodes[0].replica.Registers(within(t, testTimeout)).Vote(batch)
		require.NoError(t, err)
		return active()
	}, "m1 counts a vote")
}

// TestOpenVotesSurviveRestart also checks that the status is deleted once the coordinator has returned.
func TestOpenVotesSurviveRestart(t *testing.T) { ringtest.Virtual(t, testOpenVotesSurviveRestart) }

func testOpenVotesSurviveRestart(t *testing.T) {
	r := newOpenVoteRing(t, false)
	require.NoError(t, r.nodes[1].Close())
	require.NoError(t, r.nodes[2].Close())
	r.stalled.Store(false)
	var seeds []string
	reopen := func(i int) {
		r.configs[i].Seeds = seeds
		r.nodes[i] = openNode(t, r.configs[i])
		seeds = append(seeds, r.nodes[i].GossipAddr())
	}
	reopen(1)
	reopen(2)
	waitReady(t, r.nodes[1])
	requireCommitted(t, r.nodes[1])
	hasStatus := func(n *Node) bool {
		res, err := n.core.Store.Scan(t.Context(), store.ScanOptions{Prefix: register.VotePrefix})
		require.NoError(t, err)
		return slices.ContainsFunc(res.Cells, func(c store.KeyCell) bool {
			v, err := n.replica.ReadRegister(within(t, testTimeout), c.Key, false)
			require.NoError(t, err)
			return v.Live
		})
	}
	require.True(t, hasStatus(r.nodes[1]), "m0 may still have an open vote")
	reopen(0)
	waitReady(t, r.nodes[0])
	eventually(t, func() bool { return !slices.ContainsFunc(r.nodes, hasStatus) }, "the status is deleted")
	requireCommitted(t, r.nodes[0])
}

func TestRingChangeWaitsForOpenVotes(t *testing.T) {
	ringtest.Virtual(t, testRingChangeWaitsForOpenVotes)
}

func testRingChangeWaitsForOpenVotes(t *testing.T) {
	r := newOpenVoteRing(t, true)
	joiner := join(t, r.nodes[1], "m3")[0]
	eventually(t, func() bool { return r.nodes[1].core.State().Placement.Configuration().Joint() }, "the join starts")
	r.stalled.Store(false)
	awaitMembers(t, []*Node{r.nodes[1], r.nodes[2], joiner}, "m0", "m1", "m2", "m3")
	cell, _, err := joiner.core.Store.Load("x/2")
	require.NoError(t, err)
	require.Equal(t, "new", string(cell.Value.Data))
	requireCommitted(t, joiner)
}

func TestForcedRemovalCommitsOpenVote(t *testing.T) {
	ringtest.Virtual(t, testForcedRemovalCommitsOpenVote)
}

func testForcedRemovalCommitsOpenVote(t *testing.T) {
	r := newOpenVoteRing(t, true)
	survivor := r.nodes[1]
	closeAndAwaitDead(t, survivor, r.nodes[0])
	closeAndAwaitDead(t, survivor, r.nodes[2])
	require.True(t, hasOpenVote(t, survivor))
	_, err := survivor.Remove(within(t, testTimeout), ringadmin.RemoveRequest{Names: []string{"m0", "m2"}, Force: true, Confirm: true})
	require.NoError(t, err)
	awaitMembers(t, []*Node{survivor}, "m1")
	requireCommitted(t, survivor)
	_, err = survivor.Txn(within(t, testTimeout), setOps("later", "x/1", "x/2"))
	require.NoError(t, err)
}

// TestSnapshotDuringVotesWithAMemberDown takes snapshots while every transaction needs a status, which in turn
// needs both of the members that are pausing.
func TestSnapshotDuringVotesWithAMemberDown(t *testing.T) {
	ringtest.Virtual(t, testSnapshotDuringVotesWithAMemberDown)
}

func testSnapshotDuringVotesWithAMemberDown(t *testing.T) {
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) { cfg.ReapAfter = time.Hour })
	for _, n := range nodes {
		waitReady(t, n)
	}
	closeAndAwaitDead(t, nodes[0], nodes[2])
	var stop atomic.Bool
	const writers = 8
	errs := make(chan error, writers)
	var commits atomic.Int64
	for w := range writers {
		go func() {
			var err error
			for i := 0; err == nil && !stop.Load(); i++ {
				_, err = nodes[1].Txn(t.Context(), setOps(fmt.Sprint(i), fmt.Sprintf("x/%d/a", w), fmt.Sprintf("x/%d/b", w)))
				commits.Add(1)
			}
			errs <- err
		}()
	}
	for range 3 {
		before := commits.Load()
		eventually(t, func() bool { return commits.Load() > before+2*writers }, "transactions commit")
		values, err := snapshotValues(within(t, testTimeout), nodes[0])
		require.NoError(t, err)
		for pair := range slices.Chunk(values, 2) {
			require.Equal(t, []string{pair[0], pair[0]}, pair)
		}
	}
	stop.Store(true)
	for range writers {
		require.NoError(t, <-errs)
	}
}
