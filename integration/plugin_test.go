package integration

import (
	"context"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// openPlugin loads the binary as a plugin that runs a client node.
func (r *ring) openPlugin(name string) *plugin.Client {
	r.t.Helper()
	gossip, err := process.FreeAddr()
	r.must(err)
	c, err := plugin.Open(r.ctx, plugin.Config{Path: binary, Configuration: map[string]string{
		"role": "client", "name": name, "gossip_addr": gossip, "seeds": strings.Join(r.Seeds(), ","),
	}})
	r.must(err)
	r.t.Cleanup(func() { _ = c.Close() }) // a test that needs the error calls Close itself
	return c
}

// TestKillUnderPlugins kills members while hosts work through their own plugins.
func TestKillUnderPlugins(t *testing.T) {
	t.Parallel()
	r := startRing(t)
	targets := []crew.Target{{Name: "host-1", Backend: r.openPlugin("host-1")}, {Name: "host-2", Backend: r.openPlugin("host-2")}}
	t.Logf("seed %d", seed)
	l := load.Start(load.Config{Seed: seed, Clients: 3}, targets...)
	t.Cleanup(func() { l.Stop() })
	l.Run(time.Second)
	start := l.Now()
	r.must(r.Members[0].Kill())
	l.Run(time.Second)
	r.must(r.Members[1].Kill())
	twoDown := l.Now()
	l.Run(3 * time.Second)
	ended := l.Now()
	r.must(r.Members[0].Restart(r.ctx))
	r.must(r.Members[1].Restart(r.ctx))
	l.Run(time.Second)
	report := l.Stop()
	for _, target := range targets {
		gap := report.Gap(target.Name, start, ended)
		t.Logf("longest gap between writes: %v", gap)
		require.True(t, wroteDuring(report, target.Name, twoDown, ended), target.Name)
	}
	r.must(r.WaitAlive(r.ctx))
	t.Log(report)
	r.must(report.Judge(r.ctx, append(targets, r.targets()...)...))
	for _, target := range targets {
		r.must(target.Backend.Close())
	}
}

// TestKillPlugin kills the plugin's process. The host must notice immediately, and a new plugin must find
// the earlier writes.
func TestKillPlugin(t *testing.T) {
	t.Parallel()
	r := startRing(t)
	c := r.openPlugin("host")
	_, err := c.Put(r.ctx, "k", []byte("v"), backend.PutOptions{})
	r.must(err)

	start := time.Now()
	r.must(syscall.Kill(c.PID(), syscall.SIGKILL))
	select {
	case <-c.Done():
	case <-time.After(5 * time.Second):
		t.Fatal("the host did not notice within 5 s that its plugin died")
	}
	t.Logf("noticed after %d ms", time.Since(start).Milliseconds())
	_, err = c.Get(r.ctx, "k", backend.GetOptions{})
	require.ErrorIs(t, err, backend.ErrClosed)
	require.ErrorContains(t, err, "open it again")
	r.must(c.Close())

	// Reuse the name, although the ring may still consider the old plugin alive.
	ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
	defer cancel()
	again := r.openPlugin("host")
	e, err := again.Get(ctx, "k", backend.GetOptions{})
	r.must(err)
	require.Equal(t, "v", string(e.Value))
	r.must(again.Close())
}
