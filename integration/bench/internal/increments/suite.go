// Package increments implements `bench increments`. It generates a snapshot and its increments, loads them into a standby
// ring of three agents, and promotes that. It reports the time and the memory of both commands.
package increments

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/integration/bench/internal/suite"
	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
)

const (
	ringID     = "0123456789abcdef0123456789abcdef"
	valueBytes = 400
	// An increment has the keys of 50 writes a second.
	interval    = 5 * time.Second
	changedKeys = 250
	// lag is how many increments the standby lacks at its promotion.
	lag = 60
	// maxMemory is the most that either command may use, in bytes.
	maxMemory = 256 << 20
)

// Suite is the subcommand.
var Suite = suite.Suite{
	Name:    "increments",
	Summary: "Measure a restore from a snapshot and its increments, and the promotion of a standby",
	Setup:   setup,
}

// bench holds the settings of one run.
type bench struct {
	binary           string
	keys, increments int
}

func setup(flags *flag.FlagSet) suite.RunFunc {
	b := &bench{}
	suite.BinaryFlag(flags, &b.binary)
	flags.IntVar(&b.keys, "keys", 1_000_000, "number of keys, each with a random value of 400 bytes")
	flags.IntVar(&b.increments, "increments", 720, "number of increments that the restore applies")
	return func(ctx context.Context, out io.Writer) error {
		if b.keys < changedKeys || b.increments < 1 {
			return suite.Usagef("-keys must be at least %d, and -increments at least 1", changedKeys)
		}
		return suite.WithTempDir(func(target string) error { return b.run(ctx, out, target) })
	}
}

func (b *bench) run(ctx context.Context, out io.Writer, target string) error {
	points, err := b.generate(target)
	if err != nil {
		return err
	}
	return suite.WithRing(ctx, cluster.Config{Binary: b.binary, Members: 3}, func(ring *suite.Ring) error {
		restore := func(flags ...string) *exec.Cmd {
			args := []string{"snapshot", "restore", "-http-addr", ring.Members[0].HTTPAddr, target}
			return exec.CommandContext(ctx, b.binary, append(args, flags...)...)
		}
		load := restore("-standby", "-at", points[b.increments-1].Format(time.RFC3339Nano))
		if err := measure(out, fmt.Sprintf("restore of %d keys and %d increments", b.keys, b.increments), load); err != nil {
			return err
		}
		return measure(out, fmt.Sprintf("promotion with %d more increments", lag), restore("-at", "latest", "-take-over", "-yes"))
	})
}

// measure runs a command, and prints what it has taken.
func measure(out io.Writer, what string, cmd *exec.Cmd) error {
	began := time.Now()
	output, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", what, err, output)
	}
	memory := int64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss)
	if runtime.GOOS != "darwin" {
		memory <<= 10
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	fmt.Fprintf(out, "%s: %.1f s; the command used %.1f s of CPU and %d MiB\n", what, time.Since(began).Seconds(), cpu.Seconds(), memory>>20)
	if memory > maxMemory {
		return fmt.Errorf("the %s needs more than %d MiB", what, maxMemory>>20)
	}
	return nil
}

// generate writes the files of a chain that ends now, and returns the times of its increments.
func (b *bench) generate(target string) (points []time.Time, _ error) {
	start := time.Now().UTC().Add(-time.Duration(b.increments+lag+1) * interval)
	base := fmt.Sprintf("chord-%.8s-%s-aaaaaaaa.snap", ringID, start.Format(backup.StampLayout))
	if err := b.writeFile(filepath.Join(target, base), snapfile.Info{Time: start}, 1); err != nil {
		return nil, err
	}
	link := backup.Link{At: start}
	for range b.increments + lag {
		link = link.Next(base, link.At.Add(interval))
		info := snapfile.Info{Time: link.At, Chain: snapfile.Chain{Increment: link.Name(), BaseTime: start}}
		if err := b.writeFile(filepath.Join(target, link.Name()), info, b.keys/changedKeys); err != nil {
			return nil, err
		}
		points = append(points, link.At)
	}
	return points, nil
}

// writeFile writes one of every stride keys.
func (b *bench) writeFile(path string, info snapfile.Info, stride int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	info.RingID, info.Agent = ringID, "bench"
	first, random, value := rand.N(stride), rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
	w := bufio.NewWriter(f)
	err = snapfile.WriteEntries(w, &info, nil, func(take func(*jsonl.Entry) error) error {
		for i := first; i < b.keys; i += stride {
			_, _ = random.Read(value) // never fails
			if err := take(&jsonl.Entry{Key: fmt.Sprintf("logical/%09d", i), Value: value}); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(err, w.Flush(), f.Close())
}
