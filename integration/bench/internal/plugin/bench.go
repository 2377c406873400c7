package plugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// shortRounds and shortSlice apply to a smoke test.
	shortRounds = 1
	shortSlice  = 100 * time.Millisecond
	// opTimeout gives each operation a deadline, as hosts do.
	opTimeout = 20 * time.Second
	// openTimeout bounds the startup of all targets.
	openTimeout = time.Minute
	// keysPerClient is the number of keys that each client cycles through.
	keysPerClient = 4
	// thinkTime is the pause between the operations of a client that has other work, as a host does. A node
	// that is called without a pause never goes idle, so it appears faster than it is for real hosts.
	thinkTime = time.Millisecond
	// small and large are the value sizes in bytes.
	small, large = 1 << 10, 64 << 10
)

// workload is one benchmark case: concurrent clients repeat one operation on values of one size, with an
// optional pause after each.
type workload struct {
	operation     string
	size, clients int
	pause         time.Duration
}

func workloads() []workload {
	var all []workload
	for _, w := range []workload{
		{size: small, clients: 1}, {size: large, clients: 1}, {size: small, clients: 64}, {size: large, clients: 64},
		{size: small, clients: 1, pause: thinkTime},
	} {
		for _, w.operation = range []string{"get", "put"} {
			all = append(all, w)
		}
	}
	return all
}

// bench holds the settings and the targets of one run.
type bench struct {
	binary string
	rounds int
	slice  time.Duration
	out    io.Writer

	inProcess, plugin, echo *target
}

// run measures all workloads and prints the results.
func (b *bench) run(ctx context.Context) (err error) {
	if b.binary, err = filepath.Abs(b.binary); err != nil {
		return err
	}
	opened, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	for _, open := range []struct {
		to **target
		by func() (*target, error)
	}{
		{&b.inProcess, openNode},
		{&b.plugin, func() (*target, error) { return openPlugin(opened, b.binary) }},
		{&b.echo, openEcho},
	} {
		t, err := open.by()
		if err != nil {
			return err
		}
		*open.to = t
		defer func() { err = errors.Join(err, t.close()) }()
	}
	start := time.Now()
	results, err := b.measureAll(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(b.out, "in-memory ring of one; %d interleaved rounds of %v each, in %.0f s; medians over the rounds\n\n",
		b.rounds, b.slice, time.Since(start).Seconds())
	return printTable(b.out, results)
}

// measureAll runs every workload in every round. The targets of a workload run back to back, in an order
// that rotates between rounds.
func (b *bench) measureAll(ctx context.Context) ([]*result, error) {
	var results []*result
	for _, w := range workloads() {
		results = append(results, &result{workload: w})
	}
	for n := range b.rounds {
		for _, r := range results {
			measured := round{}
			targets := []*target{b.inProcess, b.plugin, b.echo}
			into := []*sample{&measured.inProcess, &measured.plugin, &measured.echo}
			for i := range targets {
				i = (i + n) % len(targets)
				f, err := b.measure(ctx, targets[i], r.workload)
				if err != nil {
					return nil, fmt.Errorf("%s, %s of %d bytes, %d clients: %w", targets[i].name, r.operation, r.size, r.clients, err)
				}
				*into[i] = f
			}
			r.rounds = append(r.rounds, measured)
		}
	}
	return results, nil
}

// measure runs a workload on one target for one slice.
func (b *bench) measure(ctx context.Context, t *target, w workload) (sample, error) {
	value := bytes.Repeat([]byte{'v'}, w.size)
	keys := make([][keysPerClient]string, w.clients)
	for client := range keys {
		for k := range keysPerClient {
			keys[client][k] = fmt.Sprintf("bench/%03d/%02d", client, k)
			if err := t.put(ctx, keys[client][k], value); err != nil {
				return sample{}, err
			}
		}
	}
	runtime.GC() // do not charge this target for the previous one's garbage

	pids := append([]int{os.Getpid()}, t.pids...)
	before, err := process.TotalCPUTime(pids...)
	if err != nil {
		return sample{}, err
	}
	load := measure.Load{Clients: w.clients, Duration: b.slice, Timeout: opTimeout, Pause: w.pause}
	r, err := load.Run(ctx, func(ctx context.Context, client, n int) error {
		return t.runOperation(ctx, w, keys[client][n%keysPerClient], value)
	})
	if err != nil {
		return sample{}, err
	}
	after, err := process.TotalCPUTime(pids...)
	return newSample(r, after-before), err
}

// runOperation performs one operation of the workload.
func (t *target) runOperation(ctx context.Context, w workload, key string, value []byte) error {
	if w.operation == "put" {
		return t.put(ctx, key, value)
	}
	got, err := t.get(ctx, key)
	if err == nil && len(got) != len(value) {
		return fmt.Errorf("read %d bytes, want %d", len(got), len(value))
	}
	return err
}
