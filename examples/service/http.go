package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

// requestTimeout bounds a request, and therefore the drain.
const requestTimeout = 5 * time.Second

// serveHTTP serves until ctx ends, and then waits for the requests in progress.
func serveHTTP(ctx context.Context, store *plugin.Client, listener net.Listener) error {
	mux := http.NewServeMux()
	mux.Handle("GET /ready", route(func(ctx context.Context) ([]byte, error) {
		return []byte("ready"), store.Ready(ctx)
	}))
	mux.Handle("GET /count", route(func(ctx context.Context) ([]byte, error) {
		return backend.GetOr(ctx, store, "count", []byte("0"))
	}))
	mux.Handle("POST /count", route(func(ctx context.Context) ([]byte, error) {
		return backend.Modify(ctx, store, "count", backend.PutOptions{}, increment)
	}))
	server := &http.Server{Handler: mux, ReadTimeout: requestTimeout}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

// A route answers with a line of text. After an error, an increment was applied once or not at all.
type route func(context.Context) ([]byte, error)

func (f route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	line, err := f(ctx)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintf(w, "%s\n", line)
}

func increment(old *backend.Entry) ([]byte, error) {
	if old == nil {
		return []byte("1"), nil
	}
	n, err := strconv.Atoi(string(old.Value))
	return []byte(strconv.Itoa(n + 1)), err
}
