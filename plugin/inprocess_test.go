package plugin

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/backendtest"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/locking"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// connect serves b in this process over gRPC. It returns a Client, whose locks use clock, and a raw client
// such as a third-party host would use.
func connect(t *testing.T, b backend.Backend, clock locking.Clock) (*process, rawClient) {
	t.Helper()
	rpc := dial(t, serviceOf(b))
	return connectTo(t, rpc, clock), rpc
}

// serviceOf returns a service that serves b.
func serviceOf(b backend.Backend) *service {
	return newService(func(context.Context, map[string]string) (backend.Backend, ringadmin.Admin, error) { return b, nil, nil }, "1")
}

// connectTo returns a Client on top of rpc.
func connectTo(t *testing.T, rpc proto.BackendClient, clock locking.Clock) *process {
	t.Helper()
	c := &process{path: t.Name(), rpc: rpc, explained: make(chan struct{}), done: make(chan struct{}), kill: func() {}}
	c.logger, c.socketDir = hclog.NewNullLogger(), "/nonexistent" // A fake clock must get no reports in real time.
	c.feed, _ = rpc.(proto.FeedClient)
	c.closing = sync.OnceFunc(func() { close(c.done) })
	require.NoError(t, c.configure(t.Context(), nil))
	c.info.Capabilities = slices.DeleteFunc(c.info.Capabilities, func(name string) bool { return name == capabilityFenceAdmin }) // It is not served here.
	c.keeper = locking.New(remote{c}, clock)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// A Client pops with a read and a delete, so the conformance suite does not reach these calls of other hosts.
func TestPopsInOneRequest(t *testing.T) {
	t.Parallel()
	c, _ := connect(t, memory.New(backend.DefaultLimits()), nil)
	for _, pop := range []func(context.Context) (*backend.Entry, error){
		func(ctx context.Context) (*backend.Entry, error) { return c.Pop(ctx, "k") },
		c.PopItem,
	} {
		index, err := c.Put(t.Context(), "k", []byte("v"), backend.PutOptions{Flags: 7})
		require.NoError(t, err)
		for _, want := range []*backend.Entry{{Key: "k", Value: []byte("v"), Flags: 7, CreateIndex: index, ModifyIndex: index}, nil} {
			e, err := pop(t.Context())
			require.NoError(t, err)
			require.Equal(t, want, e)
		}
	}
}

// The contract holds under a fake clock, which lets the timed cases run quickly. It also holds with a plugin that
// announces no capabilities.
func TestConformanceInProcess(t *testing.T) {
	t.Parallel()
	for name, can := range map[string]backend.Capability{"all capabilities": backend.KnownCapabilities, "no capabilities": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var clock memory.ManualClock
			backendtest.RunWith(t, func(t *testing.T) backend.Backend {
				c, _ := connect(t, limited{memory.NewWithClock(backend.DefaultLimits(), &clock), can}, &clock)
				require.Equal(t, can, c.Capabilities())
				return &Client{only: c}
			}, backendtest.Options{Must: can, Advance: clock.Advance, Patience: 2 * time.Second})
		})
	}
}
