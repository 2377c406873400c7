// Command service is a replicated counter in a single binary. Its environment configures it:
//
//	DATA_DIR     this copy's directory
//	RING_SEEDS   a DNS name of all copies, or their addresses, separated by commas
//	RING_EXPECT  the number of copies that found the ring (default 3)
//	RING_SECRET  what "service chord-plugin keygen" has printed
//	HTTP_ADDR    where to serve /count and /ready (default :8080)
//
// Copies that share a machine also need a RING_NAME and a RING_ADDR each.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/plugin"
	"github.com/chord-plugin/chord-plugin/plugin/builtin"
)

func main() {
	builtin.Main()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	expect, err := strconv.Atoi(cmp.Or(os.Getenv("RING_EXPECT"), "3"))
	if err != nil {
		return fmt.Errorf("RING_EXPECT: %w", err)
	}
	listener, err := net.Listen("tcp", cmp.Or(os.Getenv("HTTP_ADDR"), ":8080"))
	if err != nil {
		return err
	}
	store, err := plugin.Open(ctx, plugin.Config{
		DataDir:    os.Getenv("DATA_DIR"),
		Seeds:      strings.Split(os.Getenv("RING_SEEDS"), ","),
		Expect:     expect,
		Secret:     os.Getenv("RING_SECRET"),
		Name:       os.Getenv("RING_NAME"),
		GossipAddr: os.Getenv("RING_ADDR"),
		Log:        slog.Default(),
		Restart:    true,
	})
	if err != nil {
		return err
	}
	err = serve(ctx, store, listener)
	return errors.Join(err, store.Close())
}

// serve runs one copy of the service until ctx ends, or until the store has stopped for good.
func serve(ctx context.Context, store *plugin.Client, listener net.Listener) error {
	var interval atomic.Int64
	interval.Store(int64(time.Second))
	tasks, running := errgroup.WithContext(ctx)
	tasks.Go(func() error { return followInterval(running, store, &interval) })
	tasks.Go(func() error { return tick(running, store, &interval) })
	tasks.Go(func() error { return serveHTTP(running, store, listener) })
	err := tasks.Wait()
	if ctx.Err() != nil {
		return nil
	}
	return err
}
