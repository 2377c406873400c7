package feed

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// abandonTxn leaves a pending transaction with an intent at key, as a coordinator does that dies.
func (n *node) abandonTxn(t testing.TB, key string) {
	t.Helper()
	r := n.Replica.Registers(ringtest.Within(t, ringtest.Timeout))
	start, err := r.NewID()
	require.NoError(t, err)
	id := register.TxnID{Start: start}
	status := register.AppendStatus(nil, &register.Status{State: register.Pending, Keys: []string{key}})
	_, err = r.Change(id.Key(), register.Change{Kind: register.Put, Data: status})
	require.NoError(t, err)
	_, err = r.Change(key, register.Change{Kind: register.Place, Txn: id})
	require.NoError(t, err)
}

// There are more pending transactions than a cursor can follow, so an intent holds the position back. More than a
// page of entries follows it. A step cannot get to those, so they must not cause one step after another.
func TestEntriesBeyondHeldPageWakeOnlyPeriodically(t *testing.T) {
	t.Parallel()
	nodes := openRing(t, 1)
	n := nodes[0]
	r := n.feed.NewReader("", false)
	_, err := r.Next(t.Context())
	require.NoError(t, err)
	for i := range 70 {
		n.abandonTxn(t, fmt.Sprint("txn/", i))
	}
	n.Put(t, "k", "v")
	ringtest.CloneCell(t, cores(nodes), "k", backend.MaxChangedKeys)
	batch, err := r.Next(t.Context())
	require.NoError(t, err)
	require.True(t, batch.More)

	require.Positive(t, r.idle.Retry)
	r.idle.Retry = 0 // leave it to the tail
	woken := make(chan struct{})
	r.Notify(func() { close(woken) })
	<-woken
	require.True(t, r.waiter.lags, "the tail woke the reader at once")
}

// A put is behind an intent that holds the position back for as long as its transaction stays pending.
func TestWaitingCallReportsChangeBehindHeldPosition(t *testing.T) {
	t.Parallel()
	n := openRing(t, 1)[0]
	f := follow(t, n, "")
	for i := range 70 {
		n.abandonTxn(t, fmt.Sprint("txn/", i))
	}
	f.drain(t)
	n.Put(t, "k", "v")
	require.Contains(t, f.await(t)(), "k")
}
