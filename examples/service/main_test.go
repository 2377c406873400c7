package main

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/plugintest"
)

func TestCountsThroughFaults(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{Members: 3})
	if _, err := ring.Client(0).Put(t.Context(), "config/interval", []byte("10ms"), backend.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	startCopy(t, ring.Client(0))
	awaitCounting(t, ring.Client(0)) // The only copy is the leader.

	startCopy(t, ring.Client(1))
	ring.Kill(0)
	awaitCounting(t, ring.Client(2))

	ring.Restart(0)
	heal := ring.Isolate(1)
	awaitCounting(t, ring.Client(2))
	heal()
	awaitCounting(t, ring.Client(1))
}

// startCopy runs a copy of the service until the test ends.
func startCopy(t *testing.T, store backend.Backend) {
	ended := make(chan error, 1)
	go func() { ended <- serve(t.Context(), store) }()
	t.Cleanup(func() {
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("the service has failed: %v", err)
		}
	})
}

// awaitCounting waits until the counter has grown by ten.
func awaitCounting(t *testing.T, store backend.Backend) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	first := 0
	for changes, err := range backend.Follow(ctx, store, "count") {
		if err != nil {
			t.Fatal(err)
		}
		if e := changes["count"]; e != nil {
			count, _ := strconv.Atoi(string(e.Value))
			if first == 0 {
				first = count
			}
			if count >= first+10 {
				return
			}
		}
	}
}
