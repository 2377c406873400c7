package helpers

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var followWorkloads = []workload{
	{"items", "keys that `Items` lists", listItems},
	{"backlog", "keys of a backlog that `Follow` reads", readBacklog},
}

// keysPerSecond sizes a listing or a backlog by the duration of the measurement.
const keysPerSecond = 2000

// listItems measures a listing of new keys.
func listItems(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
	keys, err := fillKeys(ctx, r, prefix, duration)
	if err != nil {
		return figures{}, err
	}
	next, stop := iter.Pull2(backend.Items(ctx, r.host(0), prefix))
	defer stop()
	return measureReader(keys, func() (int, error) {
		_, err, ok := next()
		if !ok {
			return 0, errors.New("the listing has ended early")
		}
		return 1, err
	})
}

// readBacklog writes as many keys as listItems does while a loop over Follow is paused, and measures how it catches up.
func readBacklog(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	next, stop := iter.Pull2(backend.Follow(ctx, r.host(0), prefix))
	defer stop()
	_, err, _ := next()
	if err != nil {
		return figures{}, err
	}
	keys, err := fillKeys(ctx, r, prefix, duration)
	if err != nil {
		return figures{}, err
	}
	defer time.AfterFunc(callTimeout, cancel).Stop() // Follow would wait forever for a key that it has missed.
	return measureReader(keys, func() (int, error) {
		changes, err, _ := next()
		return len(changes), err
	})
}

// fillKeys writes keys with values of 100 bytes, and returns their number.
func fillKeys(ctx context.Context, r *ring, prefix string, duration time.Duration) (int, error) {
	value := make([]byte, 100)
	load := measure.Load{Clients: producers, Count: producers + int(keysPerSecond*duration.Seconds()), Timeout: callTimeout}
	_, err := load.Run(ctx, func(ctx context.Context, producer, n int) error {
		_, err := r.host(producer).Put(ctx, fmt.Sprintf("%s%09d", prefix, n), value, backend.PutOptions{})
		return err
	})
	return load.Count, err
}

// measureReader calls read, which returns a number of keys, until it has all of them.
func measureReader(keys int, read func() (int, error)) (figures, error) {
	var f figures
	began := time.Now()
	for have := 0; have < keys; {
		asked := time.Now()
		n, err := read()
		if err != nil {
			return figures{}, fmt.Errorf("after %d of %d keys: %w", have, keys, err)
		}
		have, f.slowest = have+n, max(f.slowest, time.Since(asked))
	}
	f.rate = float64(keys) / time.Since(began).Seconds()
	return f, nil
}
