// Package strain implements `bench strain`. It measures the throughput and
// latency that callers see under adverse conditions: overload, a slow link or
// disk, large values alongside small ones, and growing rings.
package strain

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// defaultScenarios are the scenarios that need no external program.
const defaultScenarios = "crowd,link,large,growth"

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "strain",
	Summary: "Measure latency under overload, slow links or disks, large values, and large rings",
	Setup:   setup,
}

// bench holds the settings of one run.
type bench struct {
	binary       string
	duration     time.Duration // of each measurement
	rounds       int           // scales the measurements that are compared with each other
	callerCounts []int         // for the overload scenario; ascending, at least two
	ringSizes    []int         // for the growth scenario
	thinkTime    time.Duration // mean pause between puts while those rings run side by side

	outMu sync.Mutex
	out   io.Writer
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{rounds: 5, callerCounts: []int{64, 640, 6400}, ringSizes: []int{5, 10, 20, 40}}
	suite.BinaryFlag(flags, &b.binary)
	suite.IntsFlag(flags, &b.ringSizes, "members", "comma-separated ring `sizes` for the growth scenario")
	flags.DurationVar(&b.duration, "each", 5*time.Second, "duration of each measurement")
	flags.DurationVar(&b.thinkTime, "apart", 500*time.Millisecond, "mean pause between a caller's puts while the growth scenario runs its rings side by side")
	scenarios := flags.String("scenes", defaultScenarios, "comma-separated `scenarios` to run; disk is also available, but needs strace and permission to trace")
	return func(ctx context.Context, out io.Writer) error {
		if b.duration <= 0 {
			return suite.Usagef("-each must be positive")
		}
		// Every garbage collection scans the stacks of all callers, and takes that
		// CPU time away from the members.
		defer debug.SetGCPercent(debug.SetGCPercent(800))
		b.out = out
		return b.run(ctx, strings.Split(*scenarios, ","))
	}
}

func (b *bench) run(ctx context.Context, names []string) error {
	scenarios := map[string]func(context.Context) error{
		"crowd": b.overload, "link": b.slowLink, "large": b.largeValues, "growth": b.growth, "disk": b.slowDisk,
	}
	for _, name := range names {
		if scenarios[name] == nil {
			return suite.Usagef("unknown scenario %q; choose from %s,disk", name, defaultScenarios)
		}
	}
	for _, name := range names {
		if err := errors.Join(scenarios[name](ctx), ctx.Err()); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// withRing calls f with a new ring and a client for each member.
func (b *bench) withRing(ctx context.Context, cfg cluster.Config, f func(ring *suite.Ring, apis []backend.Backend) error) error {
	cfg.Binary, cfg.Patience = b.binary, 2*time.Minute
	return suite.WithRing(ctx, cfg, func(ring *suite.Ring) error {
		var apis []backend.Backend
		for _, client := range ring.Clients {
			apis = append(apis, client)
		}
		return f(ring, apis)
	})
}

// report prints one labeled result. It is safe for concurrent use.
func (b *bench) report(r result, format string, args ...any) {
	b.outMu.Lock()
	defer b.outMu.Unlock()
	fmt.Fprintf(b.out, "%-42s %v\n", fmt.Sprintf(format, args...), r)
}
