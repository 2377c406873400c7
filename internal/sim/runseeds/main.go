// Command runseeds builds the whole-node simulation, chord/internal/nodesim, and runs each seed in a process of
// its own. `make sim-node` calls it from the root of the module. Arguments after -- go to the simulation.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	simulation = "./chord/internal/nodesim"
	// node is the code whose coverage counts.
	node = "./chord,./chord/fence,./chord/register,./chord/ring,./chord/session,./chord/store,./chord/txn,./chord/internal/...,./gossip,./mesh,./internal/protocol/..."
	// One in replayEvery seeds runs twice, to check that it replays.
	replayEvery = 50
)

var (
	goTool  = flag.String("go", "go", "the go command")
	first   = flag.Uint64("seed", 1, "the first seed")
	count   = flag.Uint64("seeds", 100, "the number of seeds; 0 runs until one fails")
	workers = flag.Uint("j", uint(runtime.GOMAXPROCS(0)), "how many seeds run at once")
	cover   = flag.Bool("cover", false, "report the statement coverage of the node")
	rules   = flag.String("rules", "", "disable each of these rules in turn, or \"all\", and report which seed finds it")
	outDir  = flag.String("dir", "bin/nodesim", "the directory for the binary and the logs")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "sim-node:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if *workers == 0 {
		return errors.New("-j must be at least 1")
	}
	if *rules != "" && (*count == 0 || *cover) {
		return errors.New("-rules needs a number of seeds, and reports no coverage")
	}
	dir, err := filepath.Abs(*outDir)
	if err != nil {
		return err
	}
	r := runner{dir: dir, binary: filepath.Join(dir, "nodesim.test"), args: flag.Args()}
	if err := r.build(); err != nil {
		return err
	}
	if *rules != "" {
		return r.searchRules(ctx, *rules)
	}
	var (
		mu                      sync.Mutex
		wg                      sync.WaitGroup
		started, passed, failed uint64
		simulated, cpu          time.Duration
		covered                 = coverage{}
	)
	for range *workers {
		wg.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for started < *count || *count == 0 && failed == 0 {
				seed := *first + started
				started++
				mu.Unlock()
				res := r.run(ctx, seed)
				if res.err == nil && seed%replayEvery == 0 {
					res.err = r.replay(ctx, res)
				}
				mu.Lock()
				if ctx.Err() != nil {
					return
				}
				covered.add(res.profile)
				simulated, cpu = simulated+res.simulated, cpu+res.cpu
				if strings.Contains(res.log, "BEYOND REPAIR") {
					fmt.Printf("seed %d ended early: its faults destroyed most copies of a key\n", seed)
				}
				if res.err != nil {
					failed++
					fmt.Print(res.report(failed == 1))
				} else if passed++; *count == 1 {
					fmt.Println("log:", res.path)
				} else {
					os.Remove(res.path)
				}
			}
		})
	}
	wg.Wait()
	fmt.Printf("%.0f simulated seconds in %.0f CPU seconds: %.0f per CPU second\n", simulated.Seconds(), cpu.Seconds(), simulated.Seconds()/cpu.Seconds())
	if *cover {
		fmt.Print(covered)
	}
	fmt.Printf("%d passed, %d failed\n", passed, failed)
	if failed > 0 {
		return errors.New("some seeds failed")
	}
	return ctx.Err()
}

func (r runner) build() error {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	overlay, err := writeOverlay(*goTool, r.dir)
	if err != nil {
		return err
	}
	tags := "-tags=nodesim"
	if *rules != "" {
		tags += ",mutation"
	}
	cmd := exec.Command(*goTool, "test", "-c", "-vet=off", tags, "-overlay="+overlay, "-o="+r.binary, simulation)
	if *cover {
		cmd.Args = append(cmd.Args, "-coverpkg="+node)
	}
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build the simulation: %w", err)
	}
	return nil
}
