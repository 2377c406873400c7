package chord

import (
	"context"
	"crypto/rand"
	"flag"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

var awayLeases = flag.Int("leases", 5000, "how many leases end in TestRingServesWhileAMemberIsAway; a week has 604800 seconds")

// leaseKeys has the keys that Vault writes for a token, and the sizes of their values.
var leaseKeys = map[string]int{
	"sys/token/id/h0f3c9d27a6b1485e9c02d7f4a8b35e6190d4c7f2ab8e35d6f1049c7b2e8a5d3":                         900,
	"sys/token/accessor/7d1e4a90c3b8f2657e0a9d4c1b8f3e6a2d5c9071":                                           200,
	"sys/expire/id/auth/approle/login/h5b2e8d1f4a7c0936e5b8d2f1a4c7e0935b6d8f2a1c4e7093b5d8f2e6a1c4970d3e8": 1100,
}

// hostTimeout is the default timeout of a host's calls.
const hostTimeout = time.Minute

// loadMirror copies all keys as a server does before it can take over, and returns their names.
func loadMirror(t *testing.T, n *Node) []string {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(within(t, awayTimeout()))
	defer cancel()
	m := mirror.New(mirror.Config{
		Storage: &mirroredNode{Node: n}, Timeout: hostTimeout, Memory: 1 << 20, Log: hclog.NewNullLogger(),
		Go: func(run func(context.Context)) { running.Go(func() { run(ctx) }) },
	})
	m.Warm(ctx)
	require.True(t, m.CatchUp(ctx))
	view, _ := m.Last()
	all, err := view.List(backend.ListQuery{})
	require.NoError(t, err)
	return all.Names()
}

// awayTimeout bounds work on all tombstones.
func awayTimeout() time.Duration {
	return testTimeout + time.Duration(*awayLeases)*10*time.Millisecond
}

// A ring of three keeps a member that is away, and so all tombstones. Those of one lease are cloned, because writing
// each would take as long as a benchmark.
func TestRingServesWhileAMemberIsAway(t *testing.T) {
	t.Parallel()
	nodes := openMembers(t, 3, 3, func(_ int, cfg *Config) {
		cfg.Memory, cfg.DataDir, cfg.ReapAfter, cfg.tombstoneAge = false, t.TempDir(), time.Millisecond, time.Second
	})
	for _, n := range nodes {
		waitReady(t, n)
	}
	ctx, away := t.Context(), nodes[2].cfg
	host := hostAt(t, nodes[0])
	lock, fence := lockAndFence(t, host, "core/lock")
	closeAndAwaitDead(t, nodes[0], nodes[2])
	for key, size := range leaseKeys {
		value := make([]byte, size)
		rand.Read(value)
		_, err := host.Put(ctx, key, value, backend.PutOptions{Fence: fence})
		require.NoError(t, err)
		require.NoError(t, host.Delete(ctx, key, backend.DeleteOptions{Fence: fence}))
		ringtest.CloneCell(t, cores(nodes[:2]), key, *awayLeases)
	}
	put(t, nodes[0], "sys/token/salt", "salt")

	timed := func(what string, do func()) {
		began := time.Now()
		do()
		t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
	}
	timed("loading a mirror", func() { require.Equal(t, []string{"core/lock", "sys/token/salt"}, loadMirror(t, nodes[1])) })
	timed("100 writes and reads", func() {
		for _, key := range numberedKeys("sys/token/id/", 100) {
			_, err := host.Put(ctx, key, []byte("token"), backend.PutOptions{Fence: fence})
			require.NoError(t, err)
			require.Equal(t, "token", get(t, nodes[1], key))
		}
	})
	timed("listing the tokens without a mirror", func() {
		tokens, err := nodes[1].List(within(t, hostTimeout), backend.ListQuery{Prefix: "sys/token/id/", Separator: "/"})
		require.NoError(t, err)
		require.Len(t, tokens.Items, 100)
	})
	takeOverAt := func(n *Node) {
		require.NoError(t, lock.Unlock(ctx))
		lock, _ = lockAndFence(t, hostAt(t, n), "core/lock")
	}
	timed("takeover", func() { takeOverAt(nodes[1]) })
	timed("snapshot", func() {
		saved := 0
		require.NoError(t, nodes[0].ReadInstant(ctx, func(at ringadmin.Instance) error {
			return at.Each("sys/", true, func(*ringadmin.InstantEntry) error { saved++; return nil })
		}))
		require.Equal(t, 101, saved)
	})
	require.Equal(t, 3, status(t, nodes[0]).Members)

	nodes[2] = openNode(t, Config{Name: away.Name, DataDir: away.DataDir, Seeds: away.Seeds, tombstoneAge: time.Second})
	timed("the member's return", func() { waitReady(t, nodes[2]) })
	timed("takeover at that member", func() { takeOverAt(nodes[2]) })
	timed("loading a mirror at that member", func() { require.Len(t, loadMirror(t, nodes[2]), 102) })
	timed("collecting the remaining tombstones", func() {
		keeps := func(n *Node) bool {
			opts := store.SkimOptions{Prefix: "sys/", Limit: 101, Heads: true}
			page, err := n.core.Store.Skim(ctx, opts, func(*store.Row) error { return nil })
			return err != nil || page.More
		}
		require.Eventually(t, func() bool { return !slices.ContainsFunc(nodes, keeps) }, awayTimeout(), awayTimeout()/1000)
	})
	require.Empty(t, listNames(t, nodes[2], backend.ListQuery{Prefix: "sys/expire/"}))
}
