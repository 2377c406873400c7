package reshape

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// numClients is the number of concurrent clients during a join.
	numClients = 12
	opTimeout  = 20 * time.Second
	// seed determines the clients' choice of keys and operations.
	seed = 1
)

type latencies struct{ reads, writes measure.Histogram }

// clients is an open-loop load, unlike measure.Load. Each operation has a
// scheduled start, and its latency counts from that time even if the previous
// operation ran late. A stall therefore cannot hide by delaying the load.
type clients struct {
	bench  *bench
	wg     sync.WaitGroup
	ctx    context.Context
	cancel context.CancelCauseFunc

	mu        sync.Mutex
	latencies *latencies
}

func (b *bench) startClients(ctx context.Context) *clients {
	c := &clients{bench: b, latencies: &latencies{}}
	c.ctx, c.cancel = context.WithCancelCause(ctx)
	interval := time.Second * numClients / time.Duration(b.rate)
	start := time.Now()
	for i := range numClients {
		c.wg.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(i)))
			for due := start.Add(interval * time.Duration(i) / numClients); ; due = due.Add(interval) {
				if measure.Sleep(c.ctx, time.Until(due)); c.ctx.Err() != nil {
					return
				}
				if err := c.runOperation(rng, due); err != nil {
					c.cancel(err)
				}
			}
		})
	}
	return c
}

// runOperation reads or writes a random key.
func (c *clients) runOperation(rng *rand.Rand, due time.Time) error {
	// An operation in progress completes even after stop is called.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.ctx), opTimeout)
	defer cancel()
	api, k := c.bench.ring.Clients[rng.IntN(members)], key(rng.IntN(c.bench.keys))
	write := rng.IntN(3) == 0
	if write {
		if _, err := api.Put(ctx, k, c.bench.randomValue(), backend.PutOptions{}); err != nil {
			return fmt.Errorf("write: %w", err)
		}
	} else if e, err := api.Get(ctx, k, backend.GetOptions{}); err != nil {
		return fmt.Errorf("read: %w", err)
	} else if e == nil || len(e.Value) != c.bench.valueSize {
		return fmt.Errorf("read: key %q is missing or has the wrong size", k)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if write {
		c.latencies.writes.Record(time.Since(due))
	} else {
		c.latencies.reads.Record(time.Since(due))
	}
	return nil
}

// takeLatencies returns the latencies recorded since the previous call.
func (c *clients) takeLatencies() *latencies {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.latencies
	c.latencies = &latencies{}
	return taken
}

// stop stops the clients and returns the first error that one of them had.
func (c *clients) stop() error {
	c.cancel(nil)
	c.wg.Wait()
	if err := context.Cause(c.ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}
