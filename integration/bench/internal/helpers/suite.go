// Package helpers implements `bench helpers`. It measures the functions of package backend that a Go service builds on,
// with one caller and with many, on a ring of three plugins.
package helpers

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "helpers",
	Summary: "Measure the helpers of a Go service with one caller and with many, on loopback and 20 ms apart",
	Setup:   setup,
}

// resultsStart is the marker line that precedes the table in a page.
const resultsStart = "<!-- make bench-helpers writes the table from here -->\n"

// A workload is one row of the table.
type workload struct {
	// name selects the workload on the command line, and title describes it in the table.
	name, title string
	// run measures for about the given time. Its keys begin with prefix.
	run func(ctx context.Context, r *ring, prefix string, duration time.Duration) (figures, error)
}

// figures are the result of a workload at one distance.
type figures struct {
	// rate counts calls or keys per second, and slowest is the longest wait for one.
	rate    float64
	slowest time.Duration
}

func figuresOf(r *measure.Result) figures { return figures{r.Rate(), r.Latency.Max()} }

var workloads = slices.Concat(
	modifyWorkloads,
	queueWorkloads,
	transactWorkloads,
	followWorkloads,
	largeValueWorkloads,
)

// roundTrips has the round trip between two members at each distance.
var roundTrips = map[string]time.Duration{"loopback": 0, "20ms": 20 * time.Millisecond}

// bench holds the settings of one run.
type bench struct {
	binary, page         string
	workloads, distances string
	duration             time.Duration
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.StringVar(&b.workloads, "workloads", "", "comma-separated `names` of the workloads (default all)")
	flags.StringVar(&b.distances, "distances", "", "comma-separated `names` of the distances: loopback, 20ms (default both)")
	flags.DurationVar(&b.duration, "time", 10*time.Second, "duration of each measurement")
	flags.StringVar(&b.page, "page", "", "write the table into the Markdown page at `path`")
	return b.run
}

func (b *bench) run(ctx context.Context, out io.Writer) error {
	chosen, err := chooseWorkloads(b.workloads)
	if err != nil {
		return err
	}
	distances, err := suite.Choose("distance", b.distances, []string{"loopback", "20ms"})
	if err != nil {
		return err
	}
	if b.duration <= 0 {
		return suite.Usagef("-time must be positive")
	}
	if b.page != "" {
		if err := page.Check(b.page, resultsStart); err != nil {
			return err
		}
	}

	table := measure.Table{{"workload"}}
	for _, w := range chosen {
		table.Add(w.title)
	}
	for _, distance := range distances {
		table[0] = append(table[0], distance+": per second", "slowest, ms")
		err := withRing(ctx, b.binary, roundTrips[distance], func(r *ring) error {
			for i, w := range chosen {
				f, err := w.run(ctx, r, w.name+"/", b.duration)
				if err != nil {
					return fmt.Errorf("%s: %w", w.name, err)
				}
				fmt.Fprintf(out, "%s, %s: %.0f per second, slowest %v\n", distance, w.name, f.rate, f.slowest)
				table[i+1] = append(table[i+1], measure.Number(f.rate), measure.Number(measure.Millis(f.slowest)))
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", distance, err)
		}
	}
	fmt.Fprint(out, "\n"+table.Markdown())
	if b.page == "" {
		return nil
	}
	return page.Update(b.page, page.Section{Start: resultsStart, Text: "\n" + table.Markdown()})
}

func chooseWorkloads(list string) ([]workload, error) {
	var all []string
	for _, w := range workloads {
		all = append(all, w.name)
	}
	names, err := suite.Choose("workload", list, all)
	return slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return !slices.Contains(names, w.name) }), err
}
