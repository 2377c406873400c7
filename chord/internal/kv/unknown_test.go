package kv

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/internal/testutil/simnet"
)

// A member stops after it has asked for votes. The others commit the transaction, so its caller must not be told
// that nothing was changed.
func TestStopDuringVote(t *testing.T) { ringtest.Virtual(t, testStopDuringVote) }

func testStopDuringVote(t *testing.T) {
	const value = "the value of an open vote"
	nodes, ctx := openRing(t, 3), ringtest.Within(t, ringtest.Timeout)
	stopping := nodes[0]
	ringtest.Eventually(t, stopping.Replica.Registers(ctx).CanVote, "the member can vote")
	var asked sync.Map // the names of the members that were sent the transaction
	ringtest.SetRoute(t, func(p simnet.Packet) (time.Duration, bool) {
		if bytes.Contains(p.Data, []byte(value)) {
			asked.Store(p.To, true)
		}
		_, mute := asked.Load(p.From)
		return ringtest.LinkDelay, !mute || p.To != stopping.Core.Name
	})
	ended := make(chan error, 1)
	go func() {
		_, err := stopping.kv.Txn(ctx, []backend.TxnOp{
			{Verb: backend.VerbSet, Key: "a", Value: []byte(value)},
			{Verb: backend.VerbSet, Key: "b", Value: []byte(value)},
		})
		ended <- err
	}()
	for _, n := range nodes[1:] {
		ringtest.Eventually(t, func() bool {
			_, ok := asked.Load(n.Core.Name)
			return ok
		}, "%s is asked to vote", n.Core.Name)
	}
	require.NoError(t, stopping.Close())
	require.ErrorIs(t, <-ended, backend.ErrUnknownOutcome)
	require.Equal(t, value, nodes[1].Get(t, "a"))
}

// The other owners serve Pop's read, but cannot store its delete. That may still take effect, and nobody else would
// then get the entry.
func TestPopWithUnknownOutcome(t *testing.T) { ringtest.Virtual(t, testPopWithUnknownOutcome) }

func testPopWithUnknownOutcome(t *testing.T) {
	nodes := openRing(t, 3)
	nodes[0].Put(t, "k", "v")
	for _, n := range nodes {
		ringtest.Eventually(t, func() bool { return ringtest.Held(t, n.Core, "k").Live }, "%s has the key", n.Core.Name)
		require.NoError(t, n.Core.AwaitDurable(t.Context()))
	}
	resume := make(chan struct{})
	defer close(resume)
	for _, n := range nodes[1:] {
		stalled := make(chan struct{})
		n.Core.Store.Commit(0, nil, func(uint64, error) {
			close(stalled)
			<-resume
		})
		<-stalled
	}
	entry, err := nodes[0].kv.Pop(ringtest.Within(t, time.Second), "k")
	require.ErrorIs(t, err, backend.ErrUnknownOutcome)
	require.Equal(t, "v", string(entry.Value))
}
