// Package cliffs implements `bench cliffs`. It measures rings that are overloaded, large or old, each at one size and
// at ten times that size, beside etcd where it has the operation.
package cliffs

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/etcd"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:     "cliffs",
	Summary:  "Measure overloaded, large and old rings at two sizes, compared with etcd",
	Setup:    setup,
	RunChild: etcd.RunChild,
}

// A scenario is measured on a new system for each size.
type scenario struct {
	// size is the smaller size, and unit says what it counts.
	size int
	unit string
	// If client is set, the callers use a client node. Only a ring of three members is compared with etcd.
	members int
	client  bool
	measure func(*run, context.Context) error
}

var scenarios = map[string]scenario{
	"overload":  {50, "percent of capacity", 3, false, (*run).overload},
	"expiry":    {10_000, "expiring keys", 3, false, (*run).expiry},
	"locked-3":  {2, "callers", 3, false, (*run).lockedPuts},
	"client":    {2, "callers", 3, true, (*run).lockedPuts},
	"locked-5":  {2, "callers", 5, false, (*run).lockedPuts},
	"locked-6":  {2, "callers", 6, false, (*run).lockedPuts},
	"locked-15": {2, "callers", 15, false, (*run).lockedPuts},
	"popular":   {5, "callers", 3, false, (*run).popular},
	"large":     {50_000, "keys", 3, false, (*run).large},
	"held":      {1000, "held keys", 3, false, (*run).held},
	"deleted":   {10_000, "deleted keys", 3, false, (*run).deleted},
	"down":      {2000, "locked puts", 3, false, (*run).memberDown},
}

// runTimeout bounds one scenario at one size.
const runTimeout = 30 * time.Minute

// A run is one scenario on one system at one size.
type run struct {
	system
	size     int
	duration time.Duration
	report   func(what string, value float64)
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	var binary string
	suite.BinaryFlag(flags, &binary)
	all, factors := slices.Sorted(maps.Keys(scenarios)), []int{1, 10}
	chosen := flags.String("scenes", "", "comma-separated `scenarios` to run, by default all: "+strings.Join(all, ", "))
	systems := flags.String("systems", "ring,etcd", "comma-separated `systems` to measure")
	suite.IntsFlag(flags, &factors, "factors", "comma-separated `multiples` of each scenario's size")
	scale := flags.Float64("scale", 1, "`factor` for all sizes")
	duration := flags.Duration("each", 10*time.Second, "duration of each measurement")
	return func(ctx context.Context, out io.Writer) error {
		names, err := suite.Choose("scenario", *chosen, all)
		kinds, kindErr := suite.Choose("system", *systems, []string{"ring", "etcd"})
		if err := errors.Join(err, kindErr); err != nil {
			return err
		}
		if *duration <= 0 || !(*scale > 0) {
			return suite.Usagef("-each and -scale must be positive")
		}
		for _, name := range names {
			for _, factor := range factors {
				for _, kind := range kinds {
					s := scenarios[name]
					r := &run{size: max(1, int(float64(s.size*factor)**scale)), duration: *duration}
					r.report = func(what string, value float64) {
						fmt.Fprintf(out, "%-9s %7d %-19s %s  %10s %s\n", name, r.size, s.unit, kind, measure.Number(value), what)
					}
					if err := r.on(ctx, kind, binary, s); err != nil {
						return fmt.Errorf("%s on %s: %w", name, kind, err)
					}
				}
			}
		}
		return nil
	}
}

// on starts a system, and measures a scenario on it.
func (r *run) on(ctx context.Context, kind, binary string, s scenario) error {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	return suite.WithTempDir(func(dir string) (err error) {
		switch {
		case kind == "ring":
			r.system, err = newRing(binary, dir, s.members, s.client)
		case s.members == 3 && !s.client:
			r.system, err = newEtcd(dir, s.members)
		default:
			return nil
		}
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, r.close()) }()
		if err := r.start(ctx); err != nil {
			return err
		}
		return s.measure(r, ctx)
	})
}
