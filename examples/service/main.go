// Command service is a replicated service. Its copies elect a leader, which counts at an interval that they all
// watch. The arguments are the plugin's binary and its settings:
//
//	service ./chord-plugin name=a data_dir=a gossip_addr=127.0.0.1:7001 seeds=127.0.0.1:7001,127.0.0.1:7002 expect=2
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin"
)

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: service PLUGIN [SETTING=VALUE]...")
	}
	settings := map[string]string{}
	for _, arg := range os.Args[2:] {
		name, value, _ := strings.Cut(arg, "=")
		settings[name] = value
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	store, err := plugin.Open(ctx, plugin.Config{Path: os.Args[1], Configuration: settings, Logger: hclog.Default(), Restart: true})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	if err := serve(ctx, store); ctx.Err() == nil {
		log.Fatal(err) // The plugin exits with its host.
	}
}

// serve runs one copy of the service until ctx ends.
func serve(ctx context.Context, store backend.Backend) error {
	var interval atomic.Int64
	interval.Store(int64(time.Second))
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return watchInterval(ctx, store, &interval) })
	tasks.Go(func() error {
		return backend.Lead(ctx, store, backend.LockOptions{Key: "leader"}, func(ctx context.Context, fence backend.Fence) error {
			for {
				count, err := backend.Modify(ctx, store, "count", backend.PutOptions{Fence: fence}, increment)
				if err != nil {
					log.Printf("not counted: %v", err) // An exit would also stop this copy's member.
				} else {
					log.Printf("count: %s", count)
				}
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(time.Duration(interval.Load())):
				}
			}
		})
	})
	return tasks.Wait()
}

func increment(old *backend.Entry) ([]byte, error) {
	if old == nil {
		return []byte("1"), nil
	}
	n, err := strconv.Atoi(string(old.Value))
	return []byte(strconv.Itoa(n + 1)), err
}

// watchInterval applies each duration that is stored at config/interval.
func watchInterval(ctx context.Context, store backend.Backend, interval *atomic.Int64) error {
	for changes, err := range backend.Follow(ctx, store, "config/") {
		if err != nil {
			return err
		}
		if e := changes["config/interval"]; e != nil {
			d, err := time.ParseDuration(string(e.Value))
			if err != nil {
				log.Printf("keeping the interval: %v", err)
				continue
			}
			interval.Store(int64(d))
			log.Printf("interval: %v", d)
		}
	}
	return nil
}
