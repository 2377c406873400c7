// Command host is an example of a program that stores its data with chord-plugin. It loads the plugin
// binary, then writes, reads, lists and deletes a few keys, and prints each step. Copy what you need.
//
//	go build -o bin/chord-plugin ./cmd/chord-plugin
//	go run ./examples/host -plugin bin/chord-plugin
//	go run ./examples/host -plugin bin/chord-plugin -seeds 127.0.0.1:7946
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

func main() {
	path := flag.String("plugin", "bin/chord-plugin", "the plugin's binary")
	seeds := flag.String("seeds", "", "comma-separated gossip addresses of the ring's members; if empty, run a single-member ring in memory")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *path, *seeds, os.Stdout, os.Stderr); err != nil {
		fmt.Fprintln(os.Stderr, "host:", err)
		os.Exit(1)
	}
}

// timeout bounds each operation. Without a deadline, an operation waits until a majority of its key's
// owners is available.
const timeout = 10 * time.Second

func run(ctx context.Context, path, seeds string, stdout, stderr io.Writer) (err error) {
	// The settings have the same names as in the agent's configuration file.
	configuration := map[string]string{}
	if seeds != "" {
		configuration["role"] = "client" // Use the ring's members and store nothing locally.
		configuration["seeds"] = seeds
	}
	store, err := plugin.Open(ctx, plugin.Config{
		Path:          path,
		Configuration: configuration,
		Logger:        hclog.New(&hclog.LoggerOptions{Name: "host", Level: hclog.Warn, Output: stderr}),
	})
	if err != nil {
		return fmt.Errorf("load the plugin: %w", err)
	}
	// A program that runs for longer sets Config.Restart, as examples/service does.
	defer func() { err = errors.Join(err, store.Close()) }()

	for _, key := range []string{"host/colour", "host/size", "host/size/unit"} {
		index, err := put(ctx, store, key, []byte("value of "+key))
		if err != nil {
			return err
		}
		fmt.Fprintf(stdout, "wrote %s at index %d\n", key, index)
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	entry, err := store.Get(ctx, "host/colour", backend.GetOptions{})
	if err != nil {
		return err
	}
	if entry != nil { // A missing key is nil, not an error.
		fmt.Fprintf(stdout, "read %q\n", entry.Value)
	}

	// A conditional write succeeds only if the key still has this modify index. An index of 0 would require
	// that the key does not exist.
	_, err = store.Put(ctx, "host/colour", []byte("blue"), backend.PutOptions{If: backend.IfIndex(1)})
	if backend.CodeOf(err) != backend.Conflict {
		return fmt.Errorf("a write conditional on a wrong index should fail with Conflict, got: %v", err)
	}
	fmt.Fprintln(stdout, "a condition that does not hold changes nothing:", err)

	list, err := store.List(ctx, backend.ListQuery{Prefix: "host/", Separator: "/"})
	if err != nil {
		return err
	}
	fmt.Fprintf(stdout, "listed %q\n", list.Names())

	for key, err := range backend.Keys(ctx, store, "host/") {
		if err == nil {
			err = store.Delete(ctx, key, backend.DeleteOptions{})
		}
		if err != nil {
			return err
		}
		fmt.Fprintln(stdout, "deleted", key)
	}
	return nil
}

// attempts is the number of times that put tries.
const attempts = 3

// put writes a key and shows how to handle the errors of a write.
func put(ctx context.Context, store backend.Backend, key string, value []byte) (index uint64, err error) {
	for range attempts {
		attempt, cancel := context.WithTimeout(ctx, timeout)
		index, err = store.Put(attempt, key, value, backend.PutOptions{})
		cancel()
		switch backend.CodeOf(err) {
		case backend.UnknownOutcome:
			// The write may have taken effect, or may still do so. An unconditional write of the same value
			// can simply be repeated. A write that depends on the previous value cannot: read the key first
			// and decide based on its value.
		case backend.NoQuorum, backend.NotReady:
			// Nothing was changed: too few of the key's owners are available, or there is no ring yet.
		default:
			return index, err // Success, or an error such as TooLarge that a retry would not fix.
		}
	}
	return 0, err
}
