package peers

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	opTimeout = time.Minute
	// killOpTimeout replaces opTimeout while a member is killed. Requests that the
	// dead member had accepted never get a response, so a client with a longer
	// timeout would only measure that timeout.
	killOpTimeout = 250 * time.Millisecond
)

// job tells a group of clients to run a workload. It is sent to other processes
// as JSON.
type job struct {
	Workload string
	// First is the number of the first client, and Clients is how many there are.
	First, Clients int
	Slice          time.Duration
	Scale          float64
}

// errWrongResult marks an incorrect response. Unlike other errors, it is not retried.
var errWrongResult = errors.New("wrong result")

// runJob runs a job's clients in this process.
func runJob(ctx context.Context, store kv.Store, j job) (*measure.Result, error) {
	w, ok := findWorkload(j.Workload)
	if !ok {
		return nil, fmt.Errorf("unknown workload %q", j.Workload)
	}
	load := measure.Load{
		Clients: j.Clients, FirstClient: j.First, TotalClients: w.clients,
		Count: w.count, Duration: j.Slice, Timeout: opTimeout,
		Retry: func(err error) bool { return !errors.Is(err, errWrongResult) },
	}
	if w.count > 0 && !w.unscaled {
		load.Count = scaled(w.count, j.Scale)
	}
	if w.mode == killMember {
		load.Timeout = killOpTimeout
	}
	clients := make([]client, j.Clients)
	for i := range clients {
		id := j.First + i
		clients[i] = client{store: store, id: id, rng: rand.New(rand.NewPCG(uint64(id), rand.Uint64())), scale: j.Scale}
	}
	return load.Run(ctx, func(ctx context.Context, id, n int) error {
		c := &clients[id-j.First]
		c.n = n
		return w.do(ctx, c)
	})
}
