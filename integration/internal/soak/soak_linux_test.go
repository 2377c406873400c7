package soak

import (
	"flag"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

var (
	minutes = flag.Float64("minutes", 2.5, "duration of the soak test")
	seed    = flag.Uint64("seed", 1, "seed of the schedule")
	delay   = flag.Duration("delay", 0, "one-way delay between members that do not share a zone")
	binary  = flag.String("binary", "", "path to the chord-plugin binary (default: build it)")
	dir     = flag.String("dir", "", "directory in which to keep the members' data and logs (default: discard them)")
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestSoak runs a ring through a random schedule of faults; see Run.
func TestSoak(t *testing.T) {
	cfg := Config{Binary: *binary, Dir: *dir, Seed: *seed, Delay: *delay, Duration: time.Duration(*minutes * float64(time.Minute))}
	if cfg.Dir == "" {
		cfg.Dir = t.TempDir()
	} else {
		require.NoError(t, os.MkdirAll(cfg.Dir, 0o700))
	}
	if cfg.Binary == "" {
		cfg.Binary = testbinary.Agent(t)
	}
	cfg.Say = func(line string) { t.Log(line) }
	require.NoError(t, Run(t.Context(), cfg))
}
