package cliffs

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// A system is a ring or an etcd cluster. Calls go to its first node, unless they name another.
type system interface {
	// start starts the nodes that are not running, and waits until they serve.
	start(ctx context.Context) error
	// stopLast stops the third member.
	stopLast() error
	close() error
	pids() []int

	// set writes keys in one transaction. They expire after ttl, unless that is 0.
	set(ctx context.Context, node int, ttl time.Duration, keys ...string) error
	remove(ctx context.Context, keys ...string) error
	// count lists the names under a prefix.
	count(ctx context.Context, prefix string) (int, error)
	// has reports whether a node's own copy has a key.
	has(ctx context.Context, node int, key string) (bool, error)
	// hold creates a key that is deleted when its session ends.
	hold(ctx context.Context, key string, ttl time.Duration) (*lock, error)
}

type lock struct {
	renew func(ctx context.Context) error
	// put writes a key if the lock is still held.
	put func(ctx context.Context, key string) error
}

// newValue returns 1 KiB that cannot be compressed.
func newValue() []byte {
	value := make([]byte, 1024)
	rand.Read(value)
	return value
}

// inBatches passes r.size keys in five folders under a prefix to f, 100 at a time.
func (r *run) inBatches(ctx context.Context, prefix string, f func(ctx context.Context, keys ...string) error) error {
	const batch = 100
	_, err := measure.Load{Clients: 4, Count: (r.size + batch - 1) / batch}.Run(ctx, func(ctx context.Context, _, n int) error {
		var keys []string
		for i := n * batch; i < min((n+1)*batch, r.size); i++ {
			keys = append(keys, fmt.Sprintf("%s%d/%08d", prefix, i*5/r.size, i))
		}
		return f(ctx, keys...)
	})
	return err
}

// fill writes r.size keys under a prefix.
func (r *run) fill(ctx context.Context, prefix string, ttl time.Duration) error {
	return r.inBatches(ctx, prefix, func(ctx context.Context, keys ...string) error { return r.set(ctx, 0, ttl, keys...) })
}

// usage is what the running nodes have used since they started. Only a ring counts messages.
type usage struct{ cpuMillis, readMiB, messages float64 }

func (r *run) usage(ctx context.Context) (u usage, err error) {
	for _, pid := range r.pids() {
		cpu, cpuErr := process.CPUTime(pid)
		read, readErr := process.BytesRead(pid)
		if err := errors.Join(cpuErr, readErr); err != nil {
			return u, err
		}
		u.cpuMillis += measure.Millis(cpu)
		u.readMiB += float64(read) / (1 << 20)
	}
	if ring, ok := r.system.(*ring); ok {
		u.messages, err = ring.messages(ctx)
	}
	return u, err
}

// costOf reports what all nodes use during f, divided by its result.
func (r *run) costOf(ctx context.Context, what string, f func() (float64, error)) error {
	before, err := r.usage(ctx)
	if err != nil {
		return err
	}
	n, err := f()
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	after, err := r.usage(ctx)
	if err != nil {
		return err
	}
	r.report("CPU ms per "+what, (after.cpuMillis-before.cpuMillis)/n)
	r.report("MiB read per "+what, (after.readMiB-before.readMiB)/n)
	if after.messages > 0 {
		r.report("messages per "+what, (after.messages-before.messages)/n)
	}
	return nil
}

// load reports the rate, latency and cost of an operation.
func (r *run) load(ctx context.Context, what string, callers int, op measure.Operation) error {
	return r.costOf(ctx, what, func() (float64, error) {
		res, err := measure.Load{Clients: callers, Duration: r.duration}.Run(ctx, op)
		if err != nil {
			return 0, err
		}
		r.report("per second: "+what, res.Rate())
		r.report("ms at p99: "+what, measure.Millis(res.Latency.Percentile(99)))
		return float64(res.Count()), nil
	})
}
