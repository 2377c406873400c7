// Package snapshot implements `bench snapshot`. It restores a snapshot of many
// keys into a ring of three agents. It then measures write latency without
// snapshots, during repeated consistent cuts, and while a full snapshot is saved.
package snapshot

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/integration/internal/load"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/testutil/measure"
)

const (
	members = 3
	writers = 8
	// cutInterval is the pause between two consistent cuts.
	cutInterval = 300 * time.Millisecond
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "snapshot",
	Summary: "Measure saving and restoring a snapshot, and the effect on writers",
	Setup:   setup,
}

// bench holds the settings and the ring of one run.
type bench struct {
	binary   string
	keys     int
	duration time.Duration // of each measurement of the writers
	out      io.Writer
	ring     *suite.Ring
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.keys, "keys", 200_000, "number of keys, each with a value of 20 bytes")
	flags.DurationVar(&b.duration, "each", 6*time.Second, "duration of each measurement of the writers")
	return func(ctx context.Context, out io.Writer) error {
		if b.keys < 0 || b.duration <= 0 {
			return suite.Usagef("-each must be positive, and -keys must not be negative")
		}
		return suite.WithRing(ctx, cluster.Config{Binary: b.binary, Members: members}, func(ring *suite.Ring) error {
			b.out, b.ring = out, ring
			return b.run(ctx)
		})
	}
}

func (b *bench) run(ctx context.Context) error {
	start := time.Now()
	keys := load.Made{
		Count: b.keys,
		Key:   func(i int) string { return fmt.Sprintf("saved/%09d", i) },
		Value: func(i int) []byte { return fmt.Appendf(nil, "value of %011d", i) },
	}
	if err := keys.Restore(ctx, b.ring.Clients[0]); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	fmt.Fprintf(b.out, "%d keys restored in %.1f s\n", b.keys, time.Since(start).Seconds())
	for range 2 {
		if err := b.measureWrites(ctx, "without snapshots", func(context.Context) error { return nil }); err != nil {
			return err
		}
		if err := b.measureWrites(ctx, "during repeated consistent cuts", b.takeCuts); err != nil {
			return err
		}
	}
	return b.measureWrites(ctx, "during a full snapshot", func(ctx context.Context) error {
		start := time.Now()
		size, err := b.save(ctx, httpapi.SnapshotQuery{})
		fmt.Fprintf(b.out, "saved in %.1f s, %d bytes\n", time.Since(start).Seconds(), size)
		return err
	})
}

// save downloads a snapshot and returns its size. It finishes even if ctx ends.
func (b *bench) save(ctx context.Context, q httpapi.SnapshotQuery) (int64, error) {
	body, err := b.ring.Clients[0].Snapshot(context.WithoutCancel(ctx), q)
	if err != nil {
		return 0, err
	}
	n, err := io.Copy(io.Discard, body)
	return n, errors.Join(err, body.Close())
}

// takeCuts saves empty snapshots until ctx ends, so that writers see only the
// cost of the consistent cut.
func (b *bench) takeCuts(ctx context.Context) error {
	for ctx.Err() == nil {
		if _, err := b.save(ctx, httpapi.SnapshotQuery{Part: true, Prefix: "none"}); err != nil {
			return err
		}
		measure.Sleep(ctx, cutInterval)
	}
	return nil
}

// measureWrites runs the writers for b.duration alongside background, whose
// context ends at the same time, and prints their latency.
func (b *bench) measureWrites(ctx context.Context, label string, background func(context.Context) error) error {
	backgroundCtx, cancel := context.WithTimeout(ctx, b.duration)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- background(backgroundCtx) }()
	result, err := measure.Load{Clients: writers, Duration: b.duration}.Run(ctx, func(ctx context.Context, writer, n int) error {
		_, err := b.ring.Clients[writer%members].Put(ctx, fmt.Sprintf("writer/%d/%d", writer, n%1000), []byte("v"), backend.PutOptions{})
		return err
	})
	if err := errors.Join(err, <-done); err != nil {
		return fmt.Errorf("%s: %w", label, err)
	}
	latency := &result.Latency
	fmt.Fprintf(b.out, "%-32s %6d puts, p50 %.2f ms, p99 %.1f ms, max %.1f ms\n", label, result.Count(),
		measure.Millis(latency.Percentile(50)), measure.Millis(latency.Percentile(99)), measure.Millis(latency.Max()))
	return nil
}
