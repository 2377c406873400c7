package helpers

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// largeValueWorkloads leave compactions behind, so they should run last.
var largeValueWorkloads = []workload{
	{"large-1", "puts of 8 MiB by 1 writer, and the slowest renewal beside them", putLargeValues(1)},
	{"large-12", "the same, 12 writers", putLargeValues(12)},
}

// renewalPause is the time between two renewals.
const renewalPause = 50 * time.Millisecond

// putLargeValues has the writers store values of the maximum size while a session is renewed. Its figures are the rate
// of the puts and the slowest renewal. A call that fails ends the workload.
func putLargeValues(writers int) func(context.Context, *ring, string, time.Duration) (figures, error) {
	return func(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error) {
		session, err := r.host(0).CreateSession(ctx, backend.SessionOptions{TTL: callTimeout})
		if err != nil {
			return figures{}, err
		}
		var f figures
		stop, renewed := make(chan struct{}), make(chan error, 1)
		go func() { renewed <- renewUntil(ctx, r.host(0), session.ID, stop, &f.slowest) }()

		value := make([]byte, backend.DefaultMaxValueSize)
		rand.Read(value)
		load := measure.Load{Clients: writers, Duration: duration, Timeout: callTimeout}
		result, err := load.Run(ctx, func(ctx context.Context, writer, _ int) error {
			_, err := r.host(writer).Put(ctx, fmt.Sprint(prefix, writer), value, backend.PutOptions{})
			return err
		})
		close(stop)
		err = errors.Join(err, <-renewed)
		if err != nil {
			return figures{}, err
		}
		f.rate = result.Rate()
		return f, nil
	}
}

// renewUntil renews a session until stop is closed, and records the slowest renewal.
func renewUntil(ctx context.Context, store backend.Store, id string, stop <-chan struct{}, slowest *time.Duration) error {
	for {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		began := time.Now()
		_, err := store.RenewSession(call, id)
		cancel()
		if err != nil {
			return err
		}
		*slowest = max(*slowest, time.Since(began))
		select {
		case <-stop:
			return nil
		case <-time.After(renewalPause):
		}
	}
}
