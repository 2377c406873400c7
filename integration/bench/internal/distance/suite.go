// Package distance implements `bench distance`. It puts delaying proxies between
// the members of a ring and of an etcd cluster, and measures how many round trips
// each operation takes for a caller beside each member.
package distance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
)

// resultsStart is the marker line that starts the generated part of a page.
const resultsStart = "<!-- make bench-distance writes from here -->\n"

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:     "distance",
	Summary:  "Count the round trips of operations between distant members, beside etcd",
	Setup:    setup,
	RunChild: etcd.RunChild,
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.samples, "samples", 7, "`number` of timed calls of each operation at each member")
	selections := []func() error{
		selectFlag(flags, "distance", distances, &b.distances),
		selectFlag(flags, "layout", layouts, &b.layouts),
		selectFlag(flags, "state", states, &b.states),
		selectFlag(flags, "system", systems, &b.systems),
		selectFlag(flags, "operation", operations, &b.operations),
	}
	pagePath := flags.String("page", "", "Markdown `file` to write the results into")
	commit := flags.String("commit", "", "`commit` to name in the results")
	return func(ctx context.Context, out io.Writer) (err error) {
		if b.samples < 1 {
			return suite.Usagef("-samples must be positive")
		}
		for _, apply := range selections {
			if err := apply(); err != nil {
				return err
			}
		}
		if b.binary, err = filepath.Abs(b.binary); err != nil {
			return err
		}
		b.progress = out
		return b.runAndReport(ctx, *commit, *pagePath)
	}
}

// label names a choice on the command line and in the results.
type label struct{ name, title string }

func (l label) flagValue() string { return l.name }

// selectFlag defines a flag that selects some of all. The returned function stores the selection once the
// flags have been parsed.
func selectFlag[T interface{ flagValue() string }](flags *flag.FlagSet, what string, all []T, selected *[]T) func() error {
	var names []string
	for _, choice := range all {
		names = append(names, choice.flagValue())
	}
	list := flags.String(what+"s", "", fmt.Sprintf("comma-separated `%ss` to measure (default %s)", what, strings.Join(names, ",")))
	return func() error {
		chosen, err := suite.Choose(what, *list, names)
		*selected = slices.DeleteFunc(slices.Clone(all), func(choice T) bool { return !slices.Contains(chosen, choice.flagValue()) })
		return err
	}
}

// runAndReport runs the benchmark and prints the results. It also writes them to pagePath, unless that is
// empty.
func (b *bench) runAndReport(ctx context.Context, commit, pagePath string) error {
	if pagePath != "" { // fail now rather than after the run
		if err := page.Check(pagePath, resultsStart); err != nil {
			return err
		}
	}
	hardware, err := page.Machine()
	if err != nil {
		return err
	}
	err = b.run(ctx)

	var text strings.Builder
	fmt.Fprintf(&text, "Commit %s, %s.\nCompared with etcd %s. Each figure is the median at the slowest member, in round trips. Calls per median: %d.\n",
		cmp.Or(commit, "unknown"), hardware, page.Version(etcd.Module), b.samples)
	b.writeTables(&text)
	if err == nil && pagePath != "" {
		err = page.Update(pagePath, page.Section{Start: resultsStart, Text: text.String()})
	}
	fmt.Fprintf(b.progress, "\n%s", &text) // print partial results after a failure too
	return err
}
