package openbao

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord"
)

// size describes three workloads that an OpenBao server runs in one transaction each.
type size struct {
	folders, keys int // Folders to walk, and keys per folder.
	mounts        int // Mounts to write.
	deletes       int
}

// TestHostsAtSize runs the workloads with the SDK's functions on a ring of three, and again with a member
// down.
func TestHostsAtSize(t *testing.T) {
	atSize(t, size{folders: 300, keys: 20, mounts: 500, deletes: 600}, func(int) chord.Config { return chord.Config{Memory: true} })
}

// TestLongHostsAtSize runs the workloads on disk, at OpenBao's documented limits. It logs the duration and
// the additional memory of each.
func TestLongHostsAtSize(t *testing.T) {
	atSize(t, size{folders: 20_000, keys: 5, mounts: 5_000, deletes: 10_000}, func(int) chord.Config { return chord.Config{DataDir: t.TempDir()} })
}

func atSize(t *testing.T, s size, config func(i int) chord.Config) {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	var nodes []*chord.Node
	for i := range 3 {
		cfg := config(i)
		cfg.Name, cfg.Expect, cfg.GossipAddr, cfg.MeshAddr = fmt.Sprint("m", i), 3, "127.0.0.1:0", "127.0.0.1:0"
		if i > 0 {
			cfg.Seeds = []string{nodes[0].GossipAddr()}
		}
		n, err := chord.Open(cfg)
		require.NoError(t, err)
		t.Cleanup(func() { _ = n.Close() })
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		select {
		case <-n.Ready():
		case <-ctx.Done():
			t.Fatal("the ring is not ready")
		}
	}
	fill := func(n int, key func(i int) string) {
		var wg sync.WaitGroup
		for w := range 32 {
			wg.Go(func() {
				for i := w; i < n; i += 32 {
					if _, err := nodes[0].Put(ctx, key(i), []byte("v"), backend.PutOptions{}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
		require.False(t, t.Failed())
	}
	fill(s.folders*s.keys, func(i int) string { return fmt.Sprintf("sys/expire/id/%05d/%d", i/s.keys, i%s.keys) })
	b := storageOver(t, nodes[0]).(physical.TransactionalBackend)
	storage := logical.NewLogicalStorage(b)
	for _, live := range []string{"three members", "one is down"} {
		fill(s.deletes, func(i int) string { return fmt.Sprintf("logical/kv/metadata/%02d/%d", i%50, i) })
		if live == "one is down" {
			require.NoError(t, nodes[2].Close())
		}
		measure := func(what string, do func() error) {
			t.Helper()
			runtime.GC()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			start := time.Now()
			require.NoError(t, do(), what)
			runtime.ReadMemStats(&after)
			t.Logf("%s, %-40s %6.2f s, %4d MB more in use", live, what, time.Since(start).Seconds(), (int64(after.HeapInuse)-int64(before.HeapInuse))>>20)
		}
		inTx := func(do func(tx logical.Storage) error) func() error {
			return func() error {
				tx, err := storage.(logical.Transactional).BeginTx(ctx)
				if err != nil {
					return err
				}
				if err := do(tx); err != nil {
					return err
				}
				return tx.Commit(ctx)
			}
		}
		measure(fmt.Sprintf("%d keys in %d folders collected", s.folders*s.keys, s.folders), func() error {
			keys, err := logical.CollectKeys(ctx, logical.NewStorageView(storage, "sys/expire/id/"))
			require.Len(t, keys, s.folders*s.keys)
			return err
		})
		measure(fmt.Sprintf("%d mounts written", s.mounts), inTx(func(tx logical.Storage) error {
			for i := range s.mounts {
				if err := tx.Put(ctx, &logical.StorageEntry{Key: fmt.Sprintf("core/mounts/%036d", i), Value: make([]byte, 600)}); err != nil {
					return err
				}
			}
			return tx.Delete(ctx, "core/mounts")
		}))
		measure(fmt.Sprintf("%d keys deleted by ClearView", s.deletes), inTx(func(tx logical.Storage) error {
			return logical.ClearView(ctx, logical.NewStorageView(tx, "logical/kv/"))
		}))
		left, err := storage.List(ctx, "logical/kv/")
		require.NoError(t, err)
		require.Empty(t, left)
	}
}
