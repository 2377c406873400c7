package main

import (
	"context"
	"io"
	"net"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/plugintest"
)

func TestTicksThroughFaults(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{Members: 3})
	if _, err := ring.Client(0).Put(t.Context(), "config/interval", []byte("10ms"), backend.PutOptions{}); err != nil {
		t.Fatal(err)
	}
	startCopy(t, ring.Client(0))
	awaitTicks(t, ring.Client(0)) // The only copy is the leader.

	startCopy(t, ring.Client(1))
	ring.Kill(0)
	awaitTicks(t, ring.Client(2))

	ring.Restart(0)
	heal := ring.Isolate(1)
	awaitTicks(t, ring.Client(2))
	heal()
	awaitTicks(t, ring.Client(1))
}

func TestCopiesShareTheCount(t *testing.T) {
	t.Parallel()
	ring := plugintest.Start(t, plugintest.Config{Members: 3})
	a, b := startCopy(t, ring.Client(0)), startCopy(t, ring.Client(1))
	expect(t, "GET", a+"/count", "0")
	expect(t, "POST", a+"/count", "1")
	expect(t, "GET", b+"/ready", "ready")
	ring.Kill(0)
	expect(t, "POST", b+"/count", "2")
}

// startCopy runs a copy of the service until the test ends, and returns its URL.
func startCopy(t *testing.T, store *plugin.Client) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- serve(t.Context(), store, listener) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Errorf("the service has failed: %v", err)
		}
	})
	return "http://" + listener.Addr().String()
}

func expect(t *testing.T, method, url, want string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || string(body) != want+"\n" {
		t.Fatalf("%s %s: got %q and error %v, want %q", method, url, body, err, want)
	}
}

// awaitTicks waits until a leader has ticked ten times.
func awaitTicks(t *testing.T, store backend.Backend) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	first := 0
	for changes, err := range backend.Follow(ctx, store, "ticks") {
		if err != nil {
			t.Fatal(err)
		}
		if e := changes["ticks"]; e != nil {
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
