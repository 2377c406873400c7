package agent

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func TestLastAddressesStandInForDNS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		seeds := []string{"b.test:1", "gone.test:1", "127.0.0.4:1"}
		c := &Config{node: chord.Config{DataDir: t.TempDir(), MeshAddr: "a.test:2", Seeds: seeds}}
		records := map[string][]string{"a.test": {"::1", "127.0.0.1"}, "b.test": {"127.0.0.2"}, "gone.test": {"127.0.0.3"}}
		working := func(_ context.Context, host string) ([]string, error) {
			if records[host] == nil {
				return nil, &net.DNSError{IsNotFound: true}
			}
			return records[host], nil
		}
		hung := func(ctx context.Context, _ string) ([]string, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		// run starts a node, and stops it after its first round of lookups.
		run := func(lookup func(context.Context, string) ([]string, error)) (h *hostNames, warning string) {
			h = c.newHostNames()
			h.lookup = lookup
			began := time.Now()
			h.recall()
			require.LessOrEqual(t, time.Since(began), startLookupTimeout)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			h.watch(ctx, func(found ...problem.Problem) {
				warning = messages(found)
				stop()
			})
			return h, warning
		}
		run(working)
		delete(records, "gone.test")
		h, warning := run(working)
		require.Empty(t, warning)
		require.Equal(t, "a.test:2", h.listenAddr("a.test:2"))
		require.Equal(t, seeds, h.seeds(seeds))

		for range 2 { // an outage does not erase the file
			h, warning = run(hung)
			require.Contains(t, warning, "do not resolve: a.test, b.test, gone.test")
			require.Equal(t, "127.0.0.1:2", h.listenAddr("a.test:2"))
			require.Equal(t, append(seeds, "127.0.0.2:1"), h.seeds(seeds))
		}
	})
}

func TestSeedsOfStatefulSetOutlastDNS(t *testing.T) {
	dir := t.TempDir()
	// start returns the seeds that a pod starts with. Nothing listens at the address of its API server.
	start := func(lookup func(context.Context, string) ([]string, error)) []string {
		c := &Config{statefulSet: "chord", kubernetesAddr: "127.0.0.1:0"}
		c.node = chord.Config{Name: "chord-0", DataDir: dir, GossipAddr: "127.0.0.1:7946"}
		c.names = c.newHostNames()
		c.names.lookup = lookup
		c.names.recall()
		c.discoverPod(hclog.NewNullLogger())
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		c.names.watch(ctx, func(...problem.Problem) { stop() })
		return c.names.seeds(c.node.Seeds)
	}
	start(func(_ context.Context, host string) ([]string, error) {
		if host != "chord-1.chord" {
			return nil, &net.DNSError{IsNotFound: true}
		}
		return []string{"127.0.0.2"}, nil
	})
	down := func(context.Context, string) ([]string, error) { return nil, &net.DNSError{IsTimeout: true} }
	require.Contains(t, start(down), "127.0.0.2:7946")
}

func TestOwnNameThatMovesToLoopbackKeepsItsAddress(t *testing.T) {
	c := &Config{node: chord.Config{DataDir: t.TempDir(), MeshAddr: "a.test:2"}}
	for _, boot := range []struct{ resolved, listens string }{
		{"192.0.2.1", "a.test:2"}, {"127.0.1.1", "192.0.2.1:2"}, {"127.0.1.1", "192.0.2.1:2"}, {"192.0.2.9", "a.test:2"},
	} {
		h := c.newHostNames()
		h.lookup = func(context.Context, string) ([]string, error) { return []string{boot.resolved}, nil }
		h.recall()
		require.Equal(t, boot.listens, h.listenAddr("a.test:2"))
		ctx, stop := context.WithCancel(t.Context())
		h.watch(ctx, func(found ...problem.Problem) {
			require.Equal(t, boot.resolved == "127.0.1.1", strings.Contains(messages(found), "/etc/hosts"))
			stop()
		})
	}
}

func TestNewMemberReportsItsLoopbackName(t *testing.T) {
	c := &Config{node: chord.Config{MeshAddr: "a.test:2", Seeds: []string{"b.test:1"}}, httpAddr: "localhost:3"}
	for seed, warnings := range map[string]int{"192.0.2.2": 1, "127.0.0.2": 0} {
		found := map[string][]string{"a.test": {"127.0.1.1"}, "b.test": {seed}, "localhost": {"127.0.0.1"}}
		require.Len(t, c.newHostNames().diagnoseLoopback(found), warnings, seed)
	}
}
