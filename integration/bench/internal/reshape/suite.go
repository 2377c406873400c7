// Package reshape implements `bench reshape`, which measures reconfigurations of
// a ring of three agents that is filled with keys.
//
// First a member loses its disk and recovers, without client load. Then a fourth
// member joins and copies all keys, once for each sync rate, while clients read
// and write. The suite compares their latency before and during the join.
package reshape

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	// members is the initial size of the ring. In a ring this small, every member
	// owns every key, so a new member copies all of them.
	members = 3
	// fillClients is the number of clients that write the initial keys.
	fillClients = 16
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "reshape",
	Summary: "Measure recovery from a lost disk, and latency while a new member joins",
	Setup:   setup,
}

// bench holds the settings and the ring of one run.
type bench struct {
	binary          string
	keys, valueSize int
	rate            int // client operations per second
	diskLosses      int
	settleTime      time.Duration
	syncRates       []string

	out  io.Writer
	ring *suite.Ring
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.keys, "keys", 100_000, "number of keys")
	flags.IntVar(&b.valueSize, "size", 1024, "size of each value in bytes")
	flags.IntVar(&b.rate, "rate", 300, "client operations per second; a third are writes")
	flags.IntVar(&b.diskLosses, "losses", 5, "number of times that a member loses its disk")
	flags.DurationVar(&b.settleTime, "rest", 10*time.Second, "time to let the ring settle before each disk loss and each join")
	syncRates := flags.String("sync-rates", ",unlimited", "comma-separated sync `rates` for the new member; an empty one is the agent's default")
	return func(ctx context.Context, out io.Writer) error {
		if b.keys < 1 || b.rate < 1 || b.valueSize < 0 {
			return suite.Usagef("-keys and -rate must be positive, and -size must not be negative")
		}
		b.syncRates = strings.Split(*syncRates, ",")
		cfg := cluster.Config{Binary: b.binary, Members: members + 1, Founders: members}
		return suite.WithRing(ctx, cfg, func(ring *suite.Ring) error {
			b.out, b.ring = out, ring
			return b.run(ctx)
		})
	}
}

func (b *bench) run(ctx context.Context) error {
	fill, err := measure.Load{Clients: fillClients, Count: b.keys}.Run(ctx, func(ctx context.Context, _, n int) error {
		_, err := b.ring.Clients[n%members].Put(ctx, key(n), b.randomValue(), backend.PutOptions{})
		return err
	})
	if err != nil {
		return fmt.Errorf("write the initial keys: %w", err)
	}
	fmt.Fprintf(b.out, "%d keys of %d bytes at %d members, written in %.1f s; client load: %d operations per second\n",
		b.keys, b.valueSize, members, fill.Elapsed.Seconds(), b.rate)
	if err := b.measureDiskLosses(ctx); err != nil {
		return fmt.Errorf("disk loss: %w", err)
	}
	var joins []*joinResult
	for _, rate := range b.syncRates {
		join, err := b.measureJoin(ctx, rate)
		if err != nil {
			return fmt.Errorf("join with sync rate %q: %w", rate, err)
		}
		joins = append(joins, join)
	}
	_, err = fmt.Fprint(b.out, "\n", joinTable(joins).Text())
	return err
}

func key(i int) string { return fmt.Sprintf("move/%07d", i) }

// randomValue returns a value that does not compress.
func (b *bench) randomValue() []byte {
	v := make([]byte, b.valueSize)
	rand.Read(v) // never fails
	return v
}
