// Package peers implements `bench peers`. It compares the ring with etcd and with
// a minimal store on hashicorp/raft, all on this machine and under the same
// closed-loop workloads. The systems take turns, and each figure is the mean
// of several rounds.
package peers

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/page"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
)

// These marker lines start the generated parts of a page. The headline is optional.
const (
	headlineStart = "<!-- make bench-peers writes the headline from here -->\n"
	resultsStart  = "<!-- make bench-peers writes from here -->\n"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:     "peers",
	Summary:  "Compare the ring with etcd and with a store on hashicorp/raft",
	Setup:    setup,
	RunChild: runChild,
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.rounds, "rounds", 3, "number of rounds")
	flags.DurationVar(&b.slice, "slice", 2*time.Second, "duration of each measurement in a round")
	flags.Float64Var(&b.scale, "scale", 1, "`factor` for the number of keys")
	systems := flags.String("systems", "", "comma-separated `systems` to measure (default "+strings.Join(systemNames(), ",")+")")
	workloads := flags.String("workloads", "", "comma-separated `workloads` to run (default "+strings.Join(workloadNames(), ",")+")")
	pagePath := flags.String("page", "", "Markdown `file` to write the results into")
	summary := flags.String("summary", "", "Markdown `file` to write only the headline table into")
	profile := flags.String("profile", "", "write a CPU profile of the ring's members to this `file`")
	commit := flags.String("commit", "", "`commit` to name in the results")
	return func(ctx context.Context, out io.Writer) error {
		if err := b.configure(*systems, *workloads); err != nil {
			return err
		}
		b.progress = out
		return suite.WithTempDir(func(dir string) error {
			b.dir = dir
			return b.runAndReport(ctx, *commit, *pagePath, *summary, *profile)
		})
	}
}

// configure validates the flags and selects the systems and workloads.
func (b *bench) configure(systems, workloads string) (err error) {
	if b.rounds < 1 || b.slice <= 0 || b.scale <= 0 {
		return suite.Usagef("-rounds, -slice and -scale must be positive")
	}
	if b.workloads, err = suite.Choose("workload", workloads, workloadNames()); err != nil {
		return err
	}
	names, err := suite.Choose("system", systems, systemNames())
	if err != nil {
		return err
	}
	b.kinds = slices.DeleteFunc(kinds(), func(k kind) bool { return !slices.Contains(names, k.name) })
	b.binary, err = filepath.Abs(b.binary)
	return err
}

// runAndReport runs the benchmark and prints the results. It also writes them to
// pagePath, the headline to summary, and a CPU profile to profile, unless those paths are empty.
func (b *bench) runAndReport(ctx context.Context, commit, pagePath, summary, profile string) error {
	if pagePath != "" { // fail now rather than after the run
		if err := page.Check(pagePath, resultsStart); err != nil {
			return err
		}
	}
	if summary != "" {
		if err := page.Check(summary, headlineStart); err != nil {
			return err
		}
	}
	if profile != "" {
		b.profiler = &profiler{}
	}
	hardware, err := page.Machine()
	if err != nil {
		return err
	}
	err = b.run(ctx)

	var text strings.Builder
	fmt.Fprintf(&text, "Commit %s, %s.\n%s.\nRounds: %d, with %v for each figure.\n", cmp.Or(commit, "unknown"), hardware, versions(), b.rounds, b.slice)
	if b.scale != 1 {
		fmt.Fprintf(&text, "The key sets have %v times as many keys as the titles say.\n", b.scale)
	}
	b.writeTables(&text)
	top := page.Section{Start: headlineStart, Text: "\n" + b.format(headline, b.pairs()).Markdown(), Optional: true}
	if err == nil && pagePath != "" {
		err = page.Update(pagePath, page.Section{Start: resultsStart, Text: text.String()}, top)
	}
	if err == nil && summary != "" {
		err = page.Update(summary, top)
	}
	if err == nil && profile != "" {
		err = b.profiler.write(profile)
	}
	fmt.Fprintf(b.progress, "\n%s", &text) // print partial results after a failure too
	return err
}

// versions describes the versions of the systems that the ring is compared with.
func versions() string {
	return fmt.Sprintf("Compared with etcd %s, and hashicorp/raft %s with raft-boltdb %s",
		page.Version(etcd.Module), page.Version("github.com/hashicorp/raft"), page.Version("github.com/hashicorp/raft-boltdb/v2"))
}

func systemNames() (names []string) {
	for _, k := range kinds() {
		names = append(names, k.name)
	}
	return names
}

func workloadNames() (names []string) {
	for _, s := range stages() {
		for _, w := range s.workloads {
			if w.mode != setupOnly {
				names = append(names, w.name)
			}
		}
	}
	return names
}
