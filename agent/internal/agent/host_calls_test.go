package agent

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// withStorage returns settings that say where the data is: in memory, unless they have a directory or seeds.
func withStorage(settings map[string]string) map[string]string {
	all := map[string]string{}
	if settings["data_dir"] == "" && settings["seeds"] == "" {
		all["memory"] = "true"
	}
	maps.Copy(all, settings)
	return all
}

// openEmbedded starts a node that is closed when the test ends.
func openEmbedded(t *testing.T, settings map[string]string) *Node {
	t.Helper()
	n, err := OpenForHost(t.Context(), withStorage(settings), nil, Embedded, hclog.NewNullLogger(), "test")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return n
}

func TestHostCallsAreCounted(t *testing.T) {
	n := openEmbedded(t, nil)
	h, ctx := n.ForHost(), t.Context()
	require.Equal(t, backend.CapabilitiesOf(n), backend.CapabilitiesOf(h))
	seen := map[requestClass]int{}
	h.calls = func(kind string, status int, _ time.Duration) { seen[requestClass{kind, status / 100}]++ }

	index, err := h.Put(ctx, "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	_, err = h.Put(ctx, "k", nil, backend.PutOptions{If: backend.IfAbsent()})
	require.ErrorIs(t, err, backend.ErrConflict)
	_, err = h.List(ctx, backend.ListQuery{})
	require.NoError(t, err)
	short, cancel := context.WithTimeout(ctx, time.Millisecond)
	defer cancel()
	_, _ = h.Watch(short, backend.WatchQuery{Key: "k", After: index}) // ends with its context
	tx, err := h.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	_, err = tx.Get(ctx, "k")
	require.NoError(t, err)
	require.NoError(t, tx.Put(ctx, "k", nil, backend.PutOptions{}))
	require.NoError(t, tx.Commit(ctx))
	require.Equal(t, map[requestClass]int{{kindWrite, 2}: 2, {kindWrite, 4}: 1, {kindRead, 2}: 2, {kindWait, 2}: 1, {kindOther, 2}: 1}, seen)
}

func TestCallStatus(t *testing.T) {
	live := t.Context()
	canceled, cancel := context.WithCancel(live)
	cancel()
	expired, cancel := context.WithTimeout(live, 0)
	defer cancel()
	noQuorum := backend.Errorf(backend.NoQuorum, "", "no answer")
	require.Equal(t, 500, callStatus(expired, kindRead, time.Millisecond, noQuorum))
	require.Equal(t, 400, callStatus(canceled, kindRead, time.Millisecond, noQuorum), "the host lost interest")
	require.Equal(t, 500, callStatus(canceled, kindRead, slowCall, noQuorum), "the host gave up")
	require.Equal(t, 200, callStatus(expired, kindWait, time.Hour, noQuorum))
	require.Equal(t, 500, callStatus(live, kindWait, 0, backend.Errorf(backend.NotReady, "", "restoring")))
	require.Equal(t, 400, callStatus(live, kindWrite, 0, backend.Errorf(backend.TxnConflict, "", "retry")))
	require.Equal(t, 500, callStatus(live, kindWrite, 0, errors.New("no code")))
}

func BenchmarkCountHostCall(b *testing.B) {
	m, err := NewMetrics(Embedded)
	require.NoError(b, err)
	calls := callCounter(m.observeRequest)
	b.ReportAllocs()
	for b.Loop() {
		calls.count(b.Context(), kindRead, time.Now(), &err)
	}
}
