// Package plugin implements `bench plugin`. It measures the overhead that the
// plugin adds to an operation, relative to the same node embedded in the host's
// process. The yardstick is a bare gRPC echo, in a plugin of its own and over the
// same kind of connection.
package plugin

import (
	"context"
	"flag"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "plugin",
	Summary: "Measure the plugin's overhead per operation against a bare gRPC echo",
	Setup:   setup,
	RunChild: func([]string) (bool, error) {
		if !isEchoProcess() {
			return false, nil
		}
		serveEcho()
		return true, nil
	},
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.rounds, "rounds", 5, "number of rounds")
	flags.DurationVar(&b.slice, "slice", 400*time.Millisecond, "duration of each measurement in a round")
	short := flags.Bool("short", false, "run a smoke test of a few seconds; its figures are not meaningful")
	return func(ctx context.Context, out io.Writer) error {
		if *short {
			b.rounds, b.slice = shortRounds, shortSlice
		}
		if b.rounds < 1 || b.slice <= 0 {
			return suite.Usagef("-rounds and -slice must be positive")
		}
		b.out = out
		return b.run(ctx)
	}
}
