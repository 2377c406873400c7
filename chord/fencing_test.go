package chord

import (
	"bytes"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestFencedWritesAreCountedAndLogged checks that the node that receives a former holder's write counts the
// refusal and logs the lock and the writer.
func TestFencedWritesAreCountedAndLogged(t *testing.T) {
	ringtest.Virtual(t, testFencedWritesAreCountedAndLogged)
}

func testFencedWritesAreCountedAndLogged(t *testing.T) {
	sink := metrics.NewInmemSink(time.Hour, time.Hour)
	cfg := metrics.DefaultConfig("test")
	cfg.EnableHostname, cfg.EnableRuntimeMetrics = false, false
	m, err := metrics.New(cfg, sink)
	require.NoError(t, err)
	var log bytes.Buffer
	nodes := openMembers(t, 3, 3, func(i int, cfg *Config) {
		if i == 0 {
			cfg.Metrics, cfg.Logger = m, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Warn})
		}
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	asked := newInstance(nodes[0])
	l, old := lockAndFence(t, asked, "lock")
	require.NoError(t, l.Unlock(t.Context()))
	_, _ = lockAndFence(t, newInstance(nodes[1]), "lock")

	counted := func() int {
		for _, c := range sink.Data()[0].Counters {
			if c.Name == "test.fence.refused" {
				require.Empty(t, c.Labels, "lock names must not become metric labels")
				return c.Count
			}
		}
		return 0
	}
	writes := []func() error{
		func() error {
			_, err := asked.Put(t.Context(), "k", []byte("v"), backend.PutOptions{Fence: old})
			return err
		},
		func() error { return asked.Delete(t.Context(), "k", backend.DeleteOptions{Fence: old}) },
		func() error {
			_, err := asked.Txn(t.Context(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "a", Fence: old}, {Verb: backend.VerbSet, Key: "b"}})
			return err
		},
		func() error {
			tx, err := asked.Begin(t.Context(), backend.TxOptions{})
			require.NoError(t, err)
			require.NoError(t, tx.Put(t.Context(), "a", nil, backend.PutOptions{Fence: old}))
			require.NoError(t, tx.Put(t.Context(), "b", nil, backend.PutOptions{}))
			return tx.Commit(t.Context())
		},
	}
	for i, write := range writes {
		require.Equal(t, backend.Fenced, backend.CodeOf(write()), i)
		eventually(t, func() bool { return counted() >= i+1 }, "write %d is counted", i) // the count may follow the reply
		require.Equal(t, i+1, counted(), "write %d", i)
	}
	require.NoError(t, nodes[0].Close()) // stop concurrent writes to the log
	require.Regexp(t, `refused the write of a former holder of a lock: lock=lock token=\d+ in_force=\d+ key=k from=m0`, log.String())
}

// writeFencedKeys acquires a lock, writes a key with its fence, and clones that key n times.
func writeFencedKeys(tb testing.TB, nodes []*Node, n int) (backend.Lock, backend.Fence) {
	tb.Helper()
	k := newInstance(nodes[0])
	l, f := lockAndFence(tb, k, "lock")
	_, err := k.Put(tb.Context(), "k", []byte("v"), backend.PutOptions{Fence: f})
	require.NoError(tb, err)
	eventually(tb, func() bool {
		for _, node := range nodes {
			if _, ok, err := node.core.Store.Load("k"); err != nil || !ok {
				return false
			}
		}
		return true
	}, "every member has a copy")
	ringtest.CloneCell(tb, cores(nodes), "k", n)
	return l, f
}

// recordingFenceRing is a fencing.Ring that records which keys are listed and settled while a fence is
// raised. The sums field turns the comparison of checksums on or off.
type recordingFenceRing struct {
	fencing.Ring
	mu      *sync.Mutex
	listed  map[string]bool
	settled map[string]bool
}

func (r recordingFenceRing) ListParts(member ring.Node, lock string, parts []int, after string) (fence.Page, error) {
	page, err := r.Ring.ListParts(member, lock, parts, after)
	r.note(page)
	return page, err
}

func (r recordingFenceRing) note(page fence.Page) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range page.Cells {
		r.listed[c.Key] = true
	}
}

func (r recordingFenceRing) Settle(key string, e register.FenceEntry) error {
	r.mu.Lock()
	r.settled[key] = true
	r.mu.Unlock()
	return r.Ring.Settle(key, e)
}

// TestFenceSettlesOnlyDivergentKeys checks that raising a fence settles only those of the former holder's
// keys on which the members disagree. It must list few other keys.
func TestFenceSettlesOnlyDivergentKeys(t *testing.T) {
	ringtest.Virtual(t, testFenceSettlesOnlyDivergentKeys)
}

func testFenceSettlesOnlyDivergentKeys(t *testing.T) {
	const keys = 3000
	nodes := openRing(t, 3)
	suspendRepair(t, nodes) // keep anti-entropy from repairing the differences
	_, f := writeFencedKeys(t, nodes, keys)
	want := map[string]bool{}
	for j := range 5 {
		key := fmt.Sprintf("k/%07d", 100*j)
		want[key] = true
		n := nodes[j%3]
		done := make(chan error, 1)
		n.core.Store.Commit(n.core.Store.Shard(key), []register.Write{{Key: key, Drop: true}}, func(_ uint64, err error) { done <- err })
		require.NoError(t, <-done)
	}
	r := recordingFenceRing{nodes[1].fencing.Ring(within(t, testTimeout)), new(sync.Mutex), map[string]bool{}, map[string]bool{}}
	require.NoError(t, fence.Raise(r, f.Key, f.Token+1))
	require.Equal(t, want, r.settled)
	require.Less(t, len(r.listed), keys/100)
	for key := range want {
		require.Equal(t, "v", get(t, nodes[2], key))
	}
}
