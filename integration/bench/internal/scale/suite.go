// Package scale implements `bench scale`. It fills a ring of agents with many
// keys, and measures disk usage, memory, restart time, anti-entropy, and the
// listing of all keys.
package scale

import (
	"context"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "scale",
	Summary: "Measure disk, memory, restart time and listing with millions of keys",
	Setup:   setup,
}

// bench holds the settings of one run.
type bench struct {
	binary    string
	members   int
	valueSize int
	idleTime  time.Duration
	keyCounts []int
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{keyCounts: []int{1_000_000}}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.members, "members", 3, "number of members")
	flags.IntVar(&b.valueSize, "size", 256, "size of each value in bytes")
	flags.DurationVar(&b.idleTime, "rest", time.Minute, "how long to measure the idle ring")
	suite.IntsFlag(flags, &b.keyCounts, "keys", "comma-separated `numbers` of keys; each gets a new ring")
	return b.run
}

func (b *bench) run(ctx context.Context, out io.Writer) error {
	if b.valueSize < 0 || b.idleTime <= 0 {
		return suite.Usagef("-rest must be positive, and -size must not be negative")
	}
	var results []result
	// Print the completed sizes even if a larger one fails.
	defer func() {
		if len(results) > 0 {
			fmt.Fprint(out, resultTable(results).Markdown())
		}
	}()
	for _, keys := range b.keyCounts {
		r := result{keys: keys}
		cfg := cluster.Config{Binary: b.binary, Members: b.members, Patience: stepTimeout}
		if err := suite.WithRing(ctx, cfg, func(ring *suite.Ring) error { return b.runSteps(ctx, ring, &r, out) }); err != nil {
			return fmt.Errorf("with %d keys: %w", keys, err)
		}
		results = append(results, r)
	}
	return nil
}
