// Package openbao implements `bench openbao`. It makes the storage calls of OpenBao's common requests through
// the cache of OpenBao's SDK, the adapter and a plugin, and reports what each request costs. It needs no
// server, so its figures leave out HTTP, encryption and policies; `bench vault -server` includes them.
package openbao

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/integration/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "openbao",
	Summary: "Measure the storage calls of OpenBao's common requests, through its SDK",
	Setup:   setup,
}

// requestTimeout is OpenBao's default limit on the duration of a request.
const requestTimeout = 90 * time.Second

// bench holds the settings of one run.
type bench struct {
	binary                   string
	clients, rounds, samples int
	slice, delay             time.Duration
	standbyReads             bool
	workloads                []workload
	out                      io.Writer
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.clients, "clients", 16, "number of concurrent clients")
	flags.IntVar(&b.rounds, "rounds", 3, "number of rounds")
	flags.DurationVar(&b.slice, "slice", 2*time.Second, "duration of each measurement in a round")
	flags.DurationVar(&b.delay, "delay", 40*time.Millisecond, "one-way delay between members while round trips are counted")
	flags.IntVar(&b.samples, "samples", 7, "number of requests that are timed to count round trips")
	flags.BoolVar(&b.standbyReads, "standby-reads", false, "value of the stanza key standby_reads, which makes the active server keep a journal")
	var names []string
	for _, w := range workloads {
		names = append(names, w.name)
	}
	list := flags.String("workloads", "", fmt.Sprintf("comma-separated `list` from %v (default: all)", names))
	return func(ctx context.Context, out io.Writer) error {
		if min(b.clients, b.rounds, b.samples) < 1 || min(b.slice, b.delay) <= 0 {
			return suite.Usagef("-clients, -rounds, -slice, -delay and -samples must be positive")
		}
		chosen, err := suite.Choose("workload", *list, names)
		if err != nil {
			return err
		}
		b.workloads = slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !slices.Contains(chosen, w.name) })
		b.out = out
		return b.run(ctx)
	}
}

// A result holds the figures of one workload. The slices have one value per round.
type result struct {
	rate, cpu, serialLatency []float64
	// calls, listedValues and roundTrips are per request.
	calls, listedValues, roundTrips float64
}

func (b *bench) run(ctx context.Context) error {
	results := make([]result, len(b.workloads))
	err := b.withDeployment(ctx, false, func(d *deployment) error {
		for round := range b.rounds {
			for i, w := range b.workloads {
				r := &results[i]
				if err := b.measureRate(ctx, d, w, r); err != nil {
					return fmt.Errorf("%s: %w", w.title, err)
				}
				fmt.Fprintf(b.out, "round %d: %s: %.0f/s, %.2f ms of CPU each\n", round+1, w.title, r.rate[round], r.cpu[round])
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	err = b.withDeployment(ctx, true, func(d *deployment) error {
		d.delay(b.delay)
		for i, w := range b.workloads {
			r := &results[i]
			if err := b.countRoundTrips(ctx, d, w, r); err != nil {
				return fmt.Errorf("%s, with a delay: %w", w.title, err)
			}
			fmt.Fprintf(b.out, "%s: %.1f round trips\n", w.title, r.roundTrips)
		}
		return nil
	})
	if err != nil {
		return err
	}
	table := measure.Table{{"request", fmt.Sprintf("per second, %d clients", b.clients), "CPU, ms each", "median latency of 1 client, ms", "calls to the plugin", "values listed", "round trips"}}
	for i, r := range results {
		table.Add(b.workloads[i].title, measure.Number(measure.Median(r.rate)), measure.Number(measure.Median(r.cpu)), measure.Number(measure.Median(r.serialLatency)),
			fmt.Sprintf("%.3g", r.calls), fmt.Sprintf("%.0f", r.listedValues), fmt.Sprintf("%.1f", r.roundTrips))
	}
	fmt.Fprint(b.out, "\n", table.Markdown())
	return nil
}

// runLoad repeats a workload's request at the deployment's server.
func runLoad(ctx context.Context, d *deployment, w workload, load measure.Load) (*measure.Result, error) {
	load.Timeout = requestTimeout
	return load.Run(ctx, func(ctx context.Context, _, _ int) error { return w.do(d.server, ctx) })
}

// measureRate adds one round to r.
func (b *bench) measureRate(ctx context.Context, d *deployment, w workload, r *result) error {
	serial, err := runLoad(ctx, d, w, measure.Load{Clients: 1, Duration: b.slice / 2})
	if err != nil {
		return err
	}
	pids := append(d.pids(), os.Getpid())
	before, err := process.TotalCPUTime(pids...)
	if err != nil {
		return err
	}
	loaded, err := runLoad(ctx, d, w, measure.Load{Clients: b.clients, Duration: b.slice})
	if err != nil {
		return err
	}
	after, err := process.TotalCPUTime(pids...)
	r.rate = append(r.rate, loaded.Rate())
	r.cpu = append(r.cpu, measure.Millis(after-before)/float64(loaded.Count()))
	r.serialLatency = append(r.serialLatency, measure.Millis(serial.Latency.Percentile(50)))
	return err
}

// countRoundTrips times single requests between distant members, after one that is not timed, and counts
// their calls.
func (b *bench) countRoundTrips(ctx context.Context, d *deployment, w workload, r *result) error {
	if _, err := runLoad(ctx, d, w, measure.Load{Clients: 1, Count: 1}); err != nil {
		return err
	}
	d.counter.take()
	timed, err := runLoad(context.WithValue(ctx, requestKey{}, true), d, w, measure.Load{Clients: 1, Count: b.samples})
	if err != nil {
		return err
	}
	calls, values := d.counter.take()
	r.calls, r.listedValues = float64(calls)/float64(b.samples), float64(values)/float64(b.samples)
	r.roundTrips = float64(timed.Latency.Percentile(50)) / float64(2*b.delay)
	return nil
}
