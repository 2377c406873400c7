package httpapi

import (
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/backendtest"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

func TestConformance(t *testing.T) {
	variants := []struct {
		name   string
		limits backend.Limits
	}{
		{"default limits", backend.DefaultLimits()},
		{"small limits", backend.Limits{MaxKeySize: 256, MaxValueSize: 1 << 10}},
	}
	if testing.Short() {
		variants = variants[:1] // TestConformanceWithoutTransactions has small limits too
	}
	for _, v := range variants {
		t.Run(v.name, func(t *testing.T) { conforms(t, v.limits) })
	}
}

// conforms runs the backend conformance suite on a client of an in-memory agent. Both share one manual
// clock.
func conforms(t *testing.T, limits backend.Limits) {
	var clock memory.ManualClock
	backendtest.RunWith(t, func(t *testing.T) backend.Backend {
		store := memory.NewWithClock(limits, &clock)
		c := serve(t, func(cfg *Config) { cfg.Backend = store }).client()
		c.Keeper.Close()
		c.Keeper = locking.New(sessionClient{c}, &clock)
		return c
	}, backendtest.Options{Must: backend.KnownCapabilities, Advance: clock.Advance, Patience: 2 * time.Second})
}

// TestConformanceWithoutTransactions uses an agent whose backend supports only watches.
func TestConformanceWithoutTransactions(t *testing.T) {
	backendtest.RunWith(t, func(t *testing.T) backend.Backend {
		store := memory.New(backend.Limits{MaxKeySize: 256, MaxValueSize: 1 << 10})
		t.Cleanup(func() { store.Close() })
		return serve(t, func(cfg *Config) { cfg.Backend = apitest.WatchOnly{Backend: store, Watcher: store} }).client()
	}, backendtest.Options{Must: backend.CanWatch})
}
