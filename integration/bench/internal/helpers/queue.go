package helpers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

var queueWorkloads = []workload{
	{"queue-1", "`PopUnder` from a queue, 1 worker", drain(1, 1)},
	{"queue-16", "the same, 16 workers in one host", drain(16, 1)},
	{"queue-16-apart", "the same, 16 workers that share nothing", drain(16, 16)},
}

const (
	// jobsPerSecond sizes a queue so that no workers can empty it, on loopback and at a distance.
	jobsPerSecond, distantJobsPerSecond = 10_000, 1000
	producers                           = 200
)

// drain has the workers of some hosts take jobs from a queue, and checks that none is taken twice.
func drain(workers, hosts int) func(context.Context, *ring, string, time.Duration) (figures, error) {
	return func(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
		if err := fillQueue(ctx, r, prefix, duration); err != nil {
			return figures{}, err
		}
		// Callers cooperate only if they pass the same store, so each wrapper behaves like a process of its own.
		stores := make([]backend.Store, hosts)
		for i := range stores {
			stores[i] = &struct{ backend.Store }{r.host(i)}
		}
		var taken sync.Map
		load := measure.Load{Clients: workers, Duration: duration, Timeout: callTimeout}
		result, err := load.Run(ctx, func(ctx context.Context, worker, _ int) error {
			job, err := backend.PopUnder(ctx, stores[worker%hosts], prefix)
			if err != nil {
				return err
			}
			if job == nil {
				return errors.New("the queue ran empty")
			}
			_, again := taken.LoadOrStore(job.Key, true)
			if again {
				return fmt.Errorf("job %q was taken twice", job.Key)
			}
			return nil
		})
		if err != nil {
			return figures{}, err
		}
		return figuresOf(result), nil
	}
}

func fillQueue(ctx context.Context, r *ring, prefix string, duration time.Duration) error {
	rate := jobsPerSecond
	if r.roundTrip > 0 {
		rate = distantJobsPerSecond
	}
	load := measure.Load{Clients: producers, Count: producers + int(float64(rate)*duration.Seconds()), Timeout: callTimeout}
	_, err := load.Run(ctx, func(ctx context.Context, producer, n int) error {
		_, err := r.host(producer).Put(ctx, fmt.Sprintf("%s%09d", prefix, n), []byte("job"), backend.PutOptions{})
		return err
	})
	return err
}
