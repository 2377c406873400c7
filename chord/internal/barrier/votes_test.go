package barrier_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// commitOnWait stands in for a committed vote on testKey that closes as late as it can: when a component waits
// for it. replicaAwaitsVotes checks the wait itself, with a real vote.
func (m *member) commitOnWait() {
	m.closeVotes = func(epoch uint64, prefix string) error {
		if epoch != m.conf().Epoch || !strings.HasPrefix(testKey, prefix) {
			return nil
		}
		return <-m.beginWrite()
	}
}

// requireAwaitsVotes checks that a request fails while a vote stays open, and otherwise shows its write.
func (m *member) requireAwaitsVotes(r request) {
	open := errors.New("a vote is still open")
	m.closeVotes = func(uint64, string) error { return open }
	require.ErrorContains(m.t, m.ask(m.ctx, r), open.Error())
	m.commitOnWait()
	found, err := r.send(m.ctx, m, m.conf().Epoch)
	require.NoError(m.t, err)
	require.True(m.t, found, "the reply misses a committed transaction")
}

func awaitsVotes(t *testing.T, r request) { openMember(t).requireAwaitsVotes(r) }

// The shards must know the fence before the wait. Otherwise a vote with an older token could open after it.
func fenceAwaitsVotes(t *testing.T) {
	m := openMember(t)
	m.closeVotes = func(uint64, string) error {
		m.requireFencedShards()
		return nil
	}
	require.NoError(t, m.ask(m.ctx, installFence))
	m.requireAwaitsVotes(installFence)
}

func sourceAwaitsVotes(t *testing.T, r request) {
	a, _ := openPair(t)
	joint, err := a.conf().Begin(ring.Plan{Remove: []ring.ID{a.Core.ID}})
	require.NoError(t, err)
	require.NoError(t, a.enter(a.ctx, joint))
	a.requireAwaitsVotes(r)
}

// The other source has missed the vote.
func copierAwaitsVotes(t *testing.T) {
	a, b := openPair(t)
	b.commitOnWait()
	copyKeys(a, b)
	require.True(t, hasKey(t, b.Core.Store), "the copy ended without a committed transaction")
}

// openVote starts a real vote on key. The vote stays open until resume is called, because the
// store does not acknowledge it. The store first advances batch by batch, since the vote's ballot needs a sync.
func (m *member) openVote(key string) (resume func()) {
	current := m.gateCommits()
	var next *gate
	m.Core.Go(func() {
		// The tests judge by the store, and may end before the vote does.
		_, _, _ = m.Replica.Registers(m.ctx).Vote(&register.Batch{Accesses: []register.Access{{Key: key, Change: &register.Change{}}}})
	})
	ringtest.Eventually(m.t, func() bool {
		<-current.reached
		next = m.gateCommits()
		held, err := m.Replica.VoteMayChange(m.ctx, key)
		require.NoError(m.t, err)
		if !held {
			current.open()
			current = next
		}
		return held
	}, "the vote opens")
	return func() {
		current.open()
		next.open()
	}
}

// storeVote is like openVote, but lets the vote reach the disk. It does not close before the test ends.
func (m *member) storeVote() {
	resume := m.openVote(testKey)
	stored, err := m.Core.Store.Votes()
	require.NoError(m.t, err)
	if len(stored) == 0 {
		next := m.gateCommits()
		resume()
		<-next.reached
	}
}

func replicaAwaitsVotes(t *testing.T) {
	m := openMember(t)
	resume, epoch := m.openVote(testKey), m.conf().Epoch
	// The replica handles inputs in order, so the second call follows any answer to the first.
	afterAnswer := func(ctx context.Context) context.Context {
		return waitContext{ctx, func() { require.NoError(t, m.Replica.AwaitVotes(m.ctx, epoch, "other/")) }}
	}
	m.requireWaits(func(ctx context.Context) error { return m.Replica.AwaitVotes(afterAnswer(ctx), epoch, testPrefix) })
	m.requireWaits(func(ctx context.Context) error {
		_, err := m.Replica.SuspendVotes(afterAnswer(ctx), epoch)
		return err
	})
	resume()
	require.NoError(t, m.Replica.AwaitVotes(m.ctx, epoch, testPrefix))
	require.True(t, hasKey(t, m.Core.Store))
}

// The vote opens after the scan has waited.
func witnessReportsVote(t *testing.T) {
	m := openMember(t)
	m.closeVotes = func(uint64, string) error {
		m.openVote(testKey)
		return nil
	}
	reply, err := call[listing.ScanReply](m.ctx, m, core.CallScan, &listing.ScanRequest{Epoch: m.conf().Epoch, Sums: true})
	require.NoError(t, err)
	require.True(t, reply.HadOpenVote)
}

func recordReportsVote(t *testing.T) {
	m := openMember(t)
	m.openVote(core.AccessPrefix + "token")
	_, err := m.kv.Record(m.ctx, "token", true)
	require.Equal(t, backend.TxnConflict, backend.CodeOf(err), "%v", err)
}

func ringChangeStopsVotes(t *testing.T) {
	a, b := openPair(t)
	require.True(t, b.Replica.Registers(b.ctx).CanVote())
	beginRemoval(a, b)
	require.False(t, b.Replica.Registers(b.ctx).CanVote())
}

func voteIsDurable(t *testing.T) {
	m := openMember(t)
	m.storeVote()
	votes, err := m.afterPowerLoss().Votes()
	require.NoError(t, err)
	require.Len(t, votes, 1)
}
