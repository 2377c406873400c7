package main

import (
	"context"
	"log"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// tick is a job that only the leader among the copies runs.
func tick(ctx context.Context, store backend.Backend, interval *atomic.Int64) error {
	return backend.Lead(ctx, store, backend.LockOptions{Key: "leader"}, func(ctx context.Context, fence backend.Fence) error {
		for {
			ticks, err := backend.Modify(ctx, store, "ticks", backend.PutOptions{Fence: fence}, increment)
			if err != nil {
				log.Printf("missed a tick: %v", err) // An exit would also stop this copy's member.
			} else {
				log.Printf("tick: %s", ticks)
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(time.Duration(interval.Load())):
			}
		}
	})
}

// followInterval applies each duration that is stored at config/interval.
func followInterval(ctx context.Context, store backend.Backend, interval *atomic.Int64) error {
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
