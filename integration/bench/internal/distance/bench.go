package distance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/kv"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// farDelay is the one-way delay from which callers mostly wait, so that deployments can be measured at
	// the same time without slowing each other much.
	farDelay = 20 * time.Millisecond
	// restTime follows the preparation. It is many round trips long, so that the prepared keys have reached
	// all members and do not count as contended.
	restTime  = time.Second
	opTimeout = 30 * time.Second
)

// bench holds the settings and the results of one run.
type bench struct {
	binary     string
	samples    int
	distances  []distance
	layouts    []layout
	states     []state
	systems    []system
	operations []operation

	mu       sync.Mutex
	progress io.Writer
	results  []result
	// notes describe what disturbed the measurements.
	notes []string
}

// run measures all far distances at once, and then each of the others.
func (b *bench) run(ctx context.Context) error {
	var far []*deployment
	var near [][]*deployment
	for _, dist := range b.distances {
		var group []*deployment
		for _, l := range b.layouts {
			for _, s := range b.systems {
				group = append(group, &deployment{scenario: scenario{dist, l, states[0]}, system: s})
			}
		}
		if slices.Min(dist.opposite[:]) >= farDelay {
			far = append(far, group...)
		} else {
			near = append(near, group)
		}
	}
	if len(far) > 0 {
		if err := b.runGroup(ctx, far, concurrently); err != nil {
			return err
		}
	}
	for _, group := range near {
		if err := b.runGroup(ctx, group, inTurn); err != nil {
			return err
		}
	}
	return nil
}

// step is one stage in the life of a deployment.
type step func(ctx context.Context, d *deployment) error

// schedule runs a step on all deployments of a group.
type schedule func(ctx context.Context, group []*deployment, s step) error

func inTurn(ctx context.Context, group []*deployment, s step) error {
	for _, d := range group {
		if err := s(ctx, d); err != nil {
			return fmt.Errorf("%v: %w", d, err)
		}
	}
	return nil
}

// concurrently cancels the other steps after the first error.
func concurrently(ctx context.Context, group []*deployment, s step) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var wg sync.WaitGroup
	for _, d := range group {
		wg.Go(func() {
			if err := s(ctx, d); err != nil {
				cancel(fmt.Errorf("%v: %w", d, err))
			}
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// runGroup starts, measures and stops deployments. All finish a step before any begins the next, so that
// only measurements can overlap with a measurement.
func (b *bench) runGroup(ctx context.Context, group []*deployment, measuring schedule) error {
	return suite.WithTempDir(func(dir string) (err error) {
		defer func() {
			err = errors.Join(err, concurrently(context.WithoutCancel(ctx), group, func(_ context.Context, d *deployment) error { return d.close() }))
		}()
		// No process may start yet: between fork and exec, it would keep open a port that is being probed.
		if err := inTurn(ctx, group, func(_ context.Context, d *deployment) error { return d.create(b.binary, dir) }); err != nil {
			return err
		}
		if err := concurrently(ctx, group, func(ctx context.Context, d *deployment) error { return d.start(ctx, b.binary) }); err != nil {
			return err
		}
		for _, s := range b.states {
			if err := concurrently(ctx, group, func(ctx context.Context, d *deployment) error { return b.prepare(ctx, d, s) }); err != nil {
				return err
			}
			measure.Sleep(ctx, restTime)
			if err := measuring(ctx, group, b.measure); err != nil {
				return err
			}
		}
		return nil
	})
}

// load returns a load of count calls that retries failures.
func load(clients, count int) measure.Load {
	return measure.Load{Clients: clients, Count: count, Timeout: opTimeout, Retry: func(err error) bool { return !errors.Is(err, errWrongResult) }}
}

// prepare brings a deployment into a state, creates its callers, and prepares their operations.
func (b *bench) prepare(ctx context.Context, d *deployment, s state) error {
	if err := d.enter(ctx, s); err != nil {
		return err
	}
	live := d.scenario.live()
	d.callers = map[int]*caller{}
	for n, i := range live {
		neighbor := d.members[live[(n+1)%len(live)]]
		d.callers[i] = newCaller(d.members[i].store.(kv.Locker), neighbor.store, fmt.Sprintf("%s/%d/", s.name, i))
	}
	calls := len(live) * (1 + b.samples)
	for _, op := range b.operations {
		if op.prepare == nil {
			continue
		}
		if _, err := load(2*len(live), calls).Run(ctx, func(ctx context.Context, _, n int) error {
			return op.prepare(ctx, d.callers[live[n%len(live)]], n/len(live))
		}); err != nil {
			return fmt.Errorf("prepare %q: %w", op.title, err)
		}
	}
	return nil
}

// measure runs each operation at each live member, one call at a time.
func (b *bench) measure(ctx context.Context, d *deployment) error {
	leader, err := d.leader(ctx)
	if err != nil {
		return err
	}
	for _, op := range b.operations {
		var results []result
		for _, i := range d.scenario.live() {
			median, err := b.timeCalls(ctx, d, i, op)
			if err != nil {
				return fmt.Errorf("%s at member %q: %w", op.title, d.cluster.Members[i].Name, err)
			}
			results = append(results, result{
				scenario: d.scenario.String(), column: columnOf(d.system, d.scenario, i, leader), operation: op.name,
				median: median, roundTrip: d.scenario.roundTrip(i),
			})
		}
		b.record(d, op, results)
	}
	after, err := d.leader(ctx)
	if err == nil && after != leader {
		b.notef("%v: the leader changed during the measurement.", d)
	}
	return err
}

// timeCalls returns the median latency of an operation at a member, after one call that is not timed.
func (b *bench) timeCalls(ctx context.Context, d *deployment, member int, op operation) (time.Duration, error) {
	c := d.callers[member]
	if _, err := load(1, 1).Run(ctx, func(ctx context.Context, _, _ int) error { return op.do(ctx, c, 0) }); err != nil {
		return 0, err
	}
	done, err := load(1, b.samples).Run(ctx, func(ctx context.Context, _, n int) error { return op.do(ctx, c, 1+n) })
	if err != nil {
		return 0, err
	}
	if done.Retries > 0 {
		b.notef("%v: %s: failed attempts that are not counted: %d, such as `%s`.", d, op.title, done.Retries, done.RetryError)
	}
	return done.Latency.Percentile(50), nil
}

// record keeps an operation's results at all live members, and prints them.
func (b *bench) record(d *deployment, op operation, results []result) {
	var parts []string
	for n, i := range d.scenario.live() {
		parts = append(parts, fmt.Sprintf("%s %v", d.cluster.Members[i].Name, results[n]))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.results = append(b.results, results...)
	fmt.Fprintf(b.progress, "%-56v %-26s %s\n", d, op.title, strings.Join(parts, ", "))
}

func (b *bench) notef(format string, args ...any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notes = append(b.notes, fmt.Sprintf(format, args...))
}
