package integration

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/cluster"
	"github.com/chord-plugin/chord-plugin/internal/released"
)

// TestUpgrade takes over the data of three members of version 0.1.0, upgrades the members
// one at a time under writes, and finds everything. With INTEGRATION_RELEASED, the binary
// of that version, as in make upgrade-test, they run it first; without it what it wrote is
// all that is old.
func TestUpgrade(t *testing.T) {
	old := os.Getenv("INTEGRATION_RELEASED")
	r := startRing(t, func(c *cluster.Config) {
		c.Members = 3
		require.NoError(t, released.Unpack(c.Dir))
	}, func(c *cluster.Config) {
		if old != "" {
			c.Binary = old
		}
	})
	l := r.work()
	for _, m := range r.Members {
		if old != "" {
			s, err := m.Status(r.ctx)
			r.must(err)
			require.Zero(t, s.Level, "version 0.1.0 does not tell it")
		}
		r.must(m.Stop())
		m.Binary = binary
		r.must(m.Restart(r.ctx))
		r.must(m.WaitAlive(r.ctx, 3))
	}
	r.must(cluster.Wait(r.ctx, "the level of the new version", func(ctx context.Context) error {
		for _, m := range r.Members {
			if s, err := m.Status(ctx); err != nil || s.Level != 3 {
				return fmt.Errorf("%s: %+v, %w", m.Name, s, err)
			}
		}
		return nil
	}))
	r.judge(l.Stop())
	for _, target := range r.targets() {
		requireReleased(r, target.Backend)
	}
	if old == "" {
		return
	}
	// There is no way back, and nothing is harmed by trying.
	m := r.Members[0]
	r.must(m.Stop())
	m.Binary = old
	r.must(m.Start())
	<-m.Done()
	require.True(t, m.Said("it has format 2 and this build reads format 1; start the build that wrote it, nothing was changed"), m.Tail(5))
	m.Binary = binary
	r.must(m.Restart(r.ctx))
	requireReleased(r, r.targets(m)[0].Backend)
}

// requireReleased looks for what is in the released data directories.
func requireReleased(r *ring, b backend.Backend) {
	r.t.Helper()
	want := map[string]string{"empty": "", "overwritten": "version 9", "lock": "the holder", "fenced": "under the fence", "expiring": "for a day"}
	for i := 1; i <= 50; i++ {
		want[fmt.Sprint("plain/", i)] = fmt.Sprint("value ", i)
	}
	for key, value := range want {
		e, err := b.Get(r.ctx, key, backend.GetOptions{})
		r.must(err)
		require.NotNil(r.t, e, key)
		require.Equal(r.t, value, string(e.Value), key)
	}
	for i := 1; i <= 10; i++ {
		e, err := b.Get(r.ctx, fmt.Sprint("deleted/", i), backend.GetOptions{})
		r.must(err)
		require.Nil(r.t, e, "a deleted key is back")
	}
	flagged, err := b.Get(r.ctx, "plain/7", backend.GetOptions{})
	r.must(err)
	require.EqualValues(r.t, 7, flagged.Flags)
	lock, err := b.Get(r.ctx, "lock", backend.GetOptions{})
	r.must(err)
	require.Equal(r.t, released.Session, lock.Session)
	for w := 1; w <= 4; w++ {
		page, err := b.List(r.ctx, backend.ListQuery{Prefix: fmt.Sprintf("together/%d/", w), Values: true})
		r.must(err)
		for _, item := range page.Items {
			require.Equal(r.t, string(page.Items[0].Entry.Value), string(item.Entry.Value), "half a transaction")
		}
	}
}
