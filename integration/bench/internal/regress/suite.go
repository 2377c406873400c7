package regress

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "regress",
	Summary: "Fail if a binary refuses more calls than an earlier one, or needs more round trips or messages",
	Setup:   setup,
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	var next string
	suite.BinaryFlag(flags, &next)
	base := flags.String("base", "", "`path` of the binary to compare it with (required)")
	short := flags.Bool("short", false, "run fewer rounds and combinations, in about two minutes")
	only := flags.String("workloads", "", "comma-separated `workloads` to run (default all)")
	return func(ctx context.Context, out io.Writer) error {
		if *base == "" {
			return suite.Usagef("-base is required; make regress builds the last release and passes it")
		}
		workloads, err := chooseWorkloads(*only)
		if err != nil {
			return err
		}
		var comparisons []*comparison
		var machine sync.RWMutex
		progress := log.New(out, "", log.Ltime)
		for _, configuration := range configurations {
			series := plan(workloads, configuration, *short)
			c := &comparison{configuration: configuration, series: series, progress: progress, machine: &machine}
			comparisons = append(comparisons, c)
		}
		progress.Printf("comparing %s with %s", next, *base)
		err = runAll(ctx, comparisons, *base, next)
		err = errors.Join(err, report(out, comparisons)) // Print partial results after a failure too.
		if err == nil {
			progress.Print("found no regression")
		}
		return err
	}
}

func chooseWorkloads(list string) ([]workload, error) {
	all := allWorkloads()
	var names []string
	for _, w := range all {
		names = append(names, w.name)
	}
	chosen, err := suite.Choose("workload", list, names)
	return slices.DeleteFunc(all, func(w workload) bool { return !slices.Contains(chosen, w.name) }), err
}

// runAll runs the comparisons at once, because they mostly wait for the delay.
func runAll(ctx context.Context, comparisons []*comparison, base, next string) error {
	base, baseErr := filepath.Abs(base)
	next, nextErr := filepath.Abs(next)
	if err := errors.Join(baseErr, nextErr); err != nil {
		return err
	}
	errs := make([]error, len(comparisons))
	var running sync.WaitGroup
	for i, c := range comparisons {
		running.Go(func() { errs[i] = c.run(ctx, base, next) })
	}
	running.Wait()
	return errors.Join(errs...)
}

// report prints the tables, and returns an error that lists the regressions.
func report(out io.Writer, comparisons []*comparison) error {
	var regressions []string
	for _, c := range comparisons {
		fmt.Fprintf(out, "\nConfiguration: %s. Each cell has base > new, and costs are per call.\n%s",
			c.configuration, c.table.Text())
		regressions = append(regressions, c.regressions...)
	}
	if len(regressions) > 0 {
		return fmt.Errorf("the new version is worse than the base:\n  %s", strings.Join(regressions, "\n  "))
	}
	return nil
}
