package barrier_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

func requireCode(t *testing.T, code uint32, err error) {
	t.Helper()
	var remote *mesh.RemoteError
	require.ErrorAs(t, err, &remote)
	require.Equal(t, code, remote.Code, remote.Message)
}

// The member must refuse before it reads, because it could enter the request's epoch during the read.
func needsEpoch(t *testing.T, r request) {
	m := openMember(t)
	m.write()
	next := m.nextEpoch()
	_, err := r.send(m.enterDuringRead(next), m, next.Epoch)
	requireCode(t, core.CodeStaleEpoch, err)
}

func endsInEpoch(t *testing.T, r request) {
	m := openMember(t)
	m.write()
	requireCode(t, core.CodeStaleEpoch, m.ask(m.enterDuringRead(m.nextEpoch()), r))
}

// enterDuringRead returns the context for a request during whose wait for the disk the member publishes conf.
func (m *member) enterDuringRead(conf *ring.Configuration) context.Context {
	m.learnFence() // so that no request has to store it
	resume := m.stallSync()
	return waitContext{m.ctx, func() {
		m.Core.SetState(m.Core.NewState(conf))
		resume()
	}}
}

func rejoiningRefusesCalls(t *testing.T) {
	m := openMember(t)
	m.Core.SetInQuorum(false)
	for _, r := range []request{listScan, listChanges, feedLog, feedCells, sessionKeys, copyPage, copyCells, digest, adopt, installFence, fencedCells, fencedSums, pauseAndView} {
		require.Error(t, m.ask(m.ctx, r), r.name)
	}
}

// boundOf returns the highest timestamp that the shard of testKey may have promised.
func boundOf(r *replica.Replica) (bound uint64) {
	r.Driver(testKey).ApplyAndWait(func(shard *register.Shard, _ register.Now) { bound = shard.Bound() })
	return bound
}

// awaitDelivery waits until the messages that m has sent so far have been handled by to.
func (m *member) awaitDelivery(to *member) {
	require.NoError(m.t, m.Core.Mesh.Send(to.Core.ID.Node(), sendMarker, nil))
	<-to.markers
}

// prepare asks to for a promise on testKey.
func (m *member) prepare(to *member, timestamp uint64) {
	msg := &register.Message{Kind: register.MsgPrepare, Epoch: m.conf().Epoch, Time: timestamp, Key: testKey, Ballot: register.Ballot{Time: timestamp, Node: m.Core.ID.Node()}}
	require.NoError(m.t, m.Core.Mesh.Send(to.Core.ID.Node(), core.SendRegister, register.AppendMessage(nil, msg)))
	m.awaitDelivery(to)
	require.NoError(m.t, to.Core.Flush(m.ctx)) // a promise needs a sync
}

func rejoiningPromisesNothing(t *testing.T) {
	a, b := openPair(t)
	now := register.Timestamp(time.Now())
	for _, verified := range []bool{false, true} {
		b.Core.SetInQuorum(verified)
		a.prepare(b, now)
		require.Equal(t, verified, boundOf(b.Replica) >= now)
	}
}

func rejoiningProposesNothing(t *testing.T) {
	a, b := openPair(t)
	b.Core.SetInQuorum(false)
	b.Replica.Driver(testKey).Begin(func(shard *register.Shard, now register.Now, token uint64) {
		shard.Rewrite(now, token, testKey, ringtest.Timeout)
	})
	require.NoError(t, b.Core.Flush(b.ctx)) // the ballot needs a sync
	b.awaitDelivery(a)
	require.NoError(t, a.Core.Flush(a.ctx)) // and so does a promise
	require.Zero(t, boundOf(a.Replica))
}

func rejoiningCastsNoVote(t *testing.T) {
	a, b := openPair(t)
	b.Core.SetInQuorum(false)
	require.False(t, b.Replica.Registers(b.ctx).CanVote())
	b.holdCommits() // so that a vote would stay open
	a.openVote(testKey)()
	require.NoError(t, a.Core.Flush(a.ctx))
	a.Replica.VotesQuiet(a.ctx, a.conf().Epoch, "") // follows the input that sends the vote
	a.awaitDelivery(b)
	require.True(t, b.Replica.VotesQuiet(b.ctx, b.conf().Epoch, ""))
}

// beginPurge puts the member in the state that it has until its purge ends.
func (m *member) beginPurge() (end func()) {
	st := m.Core.NewState(m.conf())
	m.Core.SetState(st)
	return st.MarkPurged
}

func (m *member) durableEpoch() uint64 {
	conf, ok := m.afterPowerLoss().Configuration()
	require.True(m.t, ok)
	return conf.Epoch
}

func epochAwaitsPurge(t *testing.T) {
	m := openMember(t)
	end, next := m.beginPurge(), m.nextEpoch()
	m.requireWaits(func(ctx context.Context) error { return m.enter(ctx, next) })
	require.Less(t, m.durableEpoch(), next.Epoch)
	end()
	require.NoError(t, m.enter(m.ctx, next))
}

func digestNeedsPurge(t *testing.T) {
	m := openMember(t)
	end := m.beginPurge()
	requireCode(t, core.CodeNotReady, m.ask(m.ctx, digest))
	end()
	require.NoError(t, m.ask(m.ctx, digest))
}

func epochIsDurable(t *testing.T) {
	m := openMember(t)
	var durable uint64
	m.afterEnter = func() { durable = m.durableEpoch() }
	require.NoError(t, m.enter(m.ctx, m.nextEpoch()))
	require.Equal(t, m.conf().Epoch, durable)
}

func epochAwaitsAccepts(t *testing.T) {
	m := openMember(t)
	resume, next := m.holdCommits(), m.nextEpoch()
	m.beginWrite()
	ctx, cancel := context.WithCancel(m.ctx)
	defer cancel()
	m.afterEnter = cancel
	require.ErrorIs(t, m.enter(ctx, next), context.Canceled)
	require.Less(t, m.progress().Epoch, next.Epoch)
	resume()
	require.NoError(t, m.enter(m.ctx, next))
	require.Equal(t, next.Epoch, m.progress().Epoch)
}

func copyTakesPromises(t *testing.T) {
	a, b := openPair(t)
	now := register.Timestamp(time.Now())
	b.prepare(a, now)
	copyKeys(a, b)
	require.GreaterOrEqual(t, boundOf(b.Replica), now)
}

// The sync of an accept fails just before the copy ends, so a copier that waits for it reports that error.
func copyAwaitsAccepts(t *testing.T) {
	a, b := openPair(t)
	failure := errors.New("injected failure")
	fail := func() error { return failure }
	b.afterSettle = func() {
		b.hideShards.Store(true) // their promises may wait for the same sync
		b.onSync.Store(&fail)
		b.beginWrite()
	}
	beginRemoval(a, b)
	ringtest.Eventually(t, func() bool {
		p := b.progress()
		require.False(t, p.Synced, "the copy ended before an accept was durable")
		return strings.Contains(p.Held, failure.Error())
	}, "the copy reports the failed sync")
	_ = b.Close() // it may report the failure again
}
