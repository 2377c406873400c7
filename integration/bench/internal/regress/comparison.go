package regress

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// A comparison runs each series of trials on two rings of the same configuration.
type comparison struct {
	configuration string
	series        [][]trial
	progress      *log.Logger
	// machine is shared by all comparisons. Their first runs overlap, but a repetition has the machine to itself.
	machine *sync.RWMutex

	base, next  *ring
	table       measure.Table
	regressions []string
}

func (c *comparison) run(ctx context.Context, baseBinary, nextBinary string) error {
	c.table.Add("workload", "protocol", "round trip", "calls/s", "CPU ms", "messages", "KiB", "round trips", "refused")
	for _, trials := range c.series {
		if err := c.runSeries(ctx, baseBinary, nextBinary, trials); err != nil {
			return err
		}
	}
	return nil
}

// runSeries starts a ring of each version, and judges the trials on them.
func (c *comparison) runSeries(ctx context.Context, baseBinary, nextBinary string, trials []trial) error {
	// Starting and seeding rings needs the CPU, so it must not overlap a repetition in another comparison.
	c.machine.RLock()
	release := sync.OnceFunc(c.machine.RUnlock)
	defer release()
	return withRing(ctx, baseBinary, c.configuration, func(base *ring) error {
		return withRing(ctx, nextBinary, c.configuration, func(next *ring) error {
			release()
			c.base, c.next = base, next
			for _, t := range trials {
				if err := c.judge(ctx, t); err != nil {
					return fmt.Errorf("%s: %w", c.describe(t), err)
				}
			}
			return nil
		})
	})
}

func (c *comparison) describe(t trial) string {
	return fmt.Sprintf("%s, %s, %s, %s", t.workload.name, t.protocol, t.distance(), c.configuration)
}

// judge runs a trial, and repeats it while the new version does worse.
func (c *comparison) judge(ctx context.Context, t trial) error {
	c.machine.RLock()
	base, next, err := c.runBoth(ctx, t)
	c.machine.RUnlock()
	if err != nil {
		return err
	}
	c.addRow(t, base, next)
	if t.baseQueued(base, next) {
		c.progress.Printf("%s: the base makes this crowd queue, so the traffic is not compared", c.describe(t))
	}
	for name, o := range base.calls {
		if o.refused > 0 { // Little is compared then, so say why.
			c.progress.Printf("%s: the base refused %d of %q: %v", c.describe(t), o.refused, name, o.firstErr)
		}
	}
	for name, count := range next.counts {
		c.progress.Printf("%s: %s: %d, was %d", c.describe(t), name, count, base.counts[name])
	}
	suspected := t.compare(base, next)
	if len(suspected) == 0 {
		return nil
	}
	c.progress.Printf("repeating %s to check %s: %s", c.describe(t), suspected[0].subject, suspected[0].detail)
	// A member that waits for the CPU answers late, which costs the others further messages. The crowds of another
	// comparison would cause that in every repetition.
	c.machine.Lock()
	defer c.machine.Unlock()
	found, err := t.confirm(suspected, func(again trial) ([]finding, error) {
		if _, _, err := c.runBoth(ctx, again.warmUp()); err != nil {
			return nil, err
		}
		base, next, err := c.runBoth(ctx, again)
		if err != nil {
			return nil, err
		}
		return again.compare(base, next), nil
	})
	for _, f := range found {
		c.regressions = append(c.regressions, fmt.Sprintf("%s: %s: %s", c.describe(t), f.subject, f.detail))
	}
	return err
}

// runBoth runs a trial on both rings at once, so that other work on the machine affects them alike. It counts
// their traffic over the same period, so that they have the same background traffic even if one finishes sooner.
func (c *comparison) runBoth(ctx context.Context, t trial) (base, next *result, err error) {
	c.base.setRoundTrip(t.roundTrip)
	c.next.setRoundTrip(t.roundTrip)
	countBase, countNext := c.base.countTraffic(), c.next.countTraffic()
	var baseErr, nextErr error
	var both sync.WaitGroup
	both.Go(func() { base, baseErr = c.base.run(ctx, t) })
	both.Go(func() { next, nextErr = c.next.run(ctx, t) })
	both.Wait()
	if err := errors.Join(baseErr, nextErr); err != nil {
		return nil, nil, err
	}
	base.messages, base.bytes = countBase()
	next.messages, next.bytes = countNext()
	return base, next, nil
}

func (c *comparison) addRow(t trial, base, next *result) {
	row := []string{t.workload.name, t.protocol, t.distance()}
	was, is := t.figures(base), t.figures(next)
	for i := range was {
		cell := ""
		if was[i] != 0 || is[i] != 0 {
			cell = measure.Number(was[i]) + " > " + measure.Number(is[i])
		}
		row = append(row, cell)
	}
	c.table.Add(row...)
}

// figures returns the numbers of a row of the table.
func (t trial) figures(r *result) []float64 {
	latencies, refused := r.totals()
	trips := 0.0
	if t.roundTrip > 0 {
		trips = t.roundTrips(latencies)
	}
	return []float64{
		float64(len(latencies)-refused) / r.elapsed.Seconds(),
		r.perCall(r.cpu.Microseconds()) / 1000,
		r.perCall(r.messages),
		r.perCall(r.bytes) / 1024,
		trips,
		float64(refused),
	}
}
