// Command runseeds builds a simulation with a deterministic Go runtime, and runs each seed in a process of its own.
// It simulates either whole nodes (chord/internal/sim/nodesim) or hosts (internal/host/hostsim).
// `make sim-node` and `make sim-hosts` call it from the root of the module. Arguments after -- go to the simulation.
package main

import (
	"cmp"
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

var (
	goTool  = flag.String("go", "go", "the go command")
	simName = flag.String("sim", "nodes", "the simulation: nodes or hosts")
	first   = flag.Uint64("seed", 1, "the first seed")
	count   = flag.Uint64("seeds", 100, "the number of seeds; 0 runs until one fails")
	workers = flag.Uint("j", uint(runtime.GOMAXPROCS(0)), "how many seeds run at once")
	cover   = flag.Bool("cover", false, "report the statement coverage of the simulated code")
	replays = flag.Uint64("replay", 0, "run one in this many seeds twice, to check that it replays; 0 leaves that to the simulation")
	rules   = flag.String("rules", "", "disable each of these rules in turn, or \"all\", and report which seed finds it")
	rate    = flag.Bool("rate", false, "with -rules, run all seeds, and report how many find each rule")
	outDir  = flag.String("dir", "", "the directory for the binary and the logs, instead of bin/nodesim or bin/hostsim")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "runseeds:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	sim, ok := simulations[*simName]
	if !ok {
		return fmt.Errorf("there is no simulation %q; use nodes or hosts", *simName)
	}
	if *workers == 0 {
		return errors.New("-j must be at least 1")
	}
	if *rules != "" && (*count == 0 || *cover) {
		return errors.New("-rules needs a number of seeds, and reports no coverage")
	}
	dir, err := filepath.Abs(cmp.Or(*outDir, filepath.Join("bin", sim.name())))
	if err != nil {
		return err
	}
	r := runner{sim: sim, dir: dir, binary: filepath.Join(dir, sim.name()+".test"), args: flag.Args()}
	if err := r.build(ctx); err != nil {
		return err
	}
	if *rules != "" {
		return r.searchRules(ctx, *rules)
	}
	if err := r.listScenarios(ctx); err != nil {
		return err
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
				if res.err == nil && seed%cmp.Or(*replays, sim.replayEvery) == 0 {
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
					fmt.Print(r.report(res, failed == 1))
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

// goTest returns a command that builds with the simulation's tags and overlay.
func (r runner) goTest(ctx context.Context, args ...string) *exec.Cmd {
	tags := "-tags=" + r.sim.tags
	if *rules != "" {
		tags += ",mutation"
	}
	cmd := exec.CommandContext(ctx, *goTool, "test", "-vet=off", tags, "-overlay="+filepath.Join(r.dir, overlayIndex))
	cmd.Args = append(cmd.Args, args...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd
}

func (r runner) build(ctx context.Context) error {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	if err := writeOverlay(*goTool, r.dir, r.sim); err != nil {
		return err
	}
	cmd := r.goTest(ctx, "-c", "-o="+r.binary, r.sim.dir)
	if *cover {
		cmd.Args = append(cmd.Args, "-coverpkg="+r.sim.covered)
	}
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build the simulation: %w", err)
	}
	return nil
}
