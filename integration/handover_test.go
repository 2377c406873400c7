package integration

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

var handoverKeys = flag.Int("handover-keys", 2000, "how many keys of 1 KiB TestHandover stores")

// TestHandover adds and closes plugins beside a writer, and logs how long that takes.
func TestHandover(t *testing.T) {
	t.Parallel()
	ctx, dir := t.Context(), t.TempDir()
	var copies []*plugin.Client
	var seeds []string
	grow := func(n int) {
		began := time.Now()
		for range n {
			addr, err := process.FreeAddr()
			require.NoError(t, err)
			name := fmt.Sprint("copy", len(seeds))
			seeds = append(seeds, addr)
			c, err := plugin.Open(ctx, plugin.Config{
				Path: binary, Name: name, DataDir: filepath.Join(dir, name), GossipAddr: addr, Seeds: seeds, Expect: 3, Log: slog.New(slog.DiscardHandler),
			})
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() }) // The last copies take the quorum away.
			copies = append(copies, c)
		}
		for _, c := range copies {
			require.Eventually(t, func() bool { return c.Ready(ctx) == nil }, 5*time.Minute, 100*time.Millisecond)
		}
		t.Logf("%d more copies were ready after %v", n, time.Since(began).Round(100*time.Millisecond))
	}
	closeOldest := func(n int) {
		began := time.Now()
		var closing errgroup.Group
		for _, c := range copies[:n] {
			closing.Go(c.Close)
		}
		require.NoError(t, closing.Wait())
		t.Logf("%d of %d copies had handed over after %v", n, len(copies), time.Since(began).Round(100*time.Millisecond))
		copies = copies[n:]
	}

	grow(3)
	storeRandomValues(t, copies[0], *handoverKeys)
	for _, n := range []int{1, 3, 6} {
		grow(n)
		stop := keepWriting(ctx, copies[len(copies)-1])
		closeOldest(n)
		slowest, err := stop()
		require.NoError(t, err)
		t.Logf("the slowest write took %v", slowest.Round(time.Millisecond))
	}
	found := 0
	for _, err := range backend.Keys(ctx, copies[0], "data/") {
		require.NoError(t, err)
		found++
	}
	require.Equal(t, *handoverKeys, found)
}

func storeRandomValues(t *testing.T, store backend.Backend, keys int) {
	var writers errgroup.Group
	writers.SetLimit(64)
	for i := range keys {
		writers.Go(func() error {
			value := make([]byte, 1024)
			rand.Read(value)
			_, err := store.Put(t.Context(), fmt.Sprint("data/", i), value, backend.PutOptions{})
			return err
		})
	}
	require.NoError(t, writers.Wait())
}

// keepWriting writes a key every 10 ms until stop is called.
func keepWriting(ctx context.Context, store backend.Backend) (stop func() (slowest time.Duration, err error)) {
	running, cancel := context.WithCancel(ctx)
	var slowest time.Duration
	var writer errgroup.Group
	writer.Go(func() error {
		for ; running.Err() == nil; time.Sleep(10 * time.Millisecond) {
			began := time.Now()
			if _, err := store.Put(ctx, "probe", nil, backend.PutOptions{}); err != nil {
				return err
			}
			slowest = max(slowest, time.Since(began))
		}
		return nil
	})
	return func() (time.Duration, error) {
		cancel()
		err := writer.Wait()
		return slowest, err
	}
}
