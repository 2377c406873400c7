package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/shrink"
)

// The simulation marks these lines of its log. They begin with the time, in seconds or in minutes and seconds.
var (
	endLine     = regexp.MustCompile(`(?m)^ *([0-9:.]+) END .*$`)
	failureLine = regexp.MustCompile(`(?m)^( *[0-9:.]+ FAIL |panic: |fatal error: |SIGQUIT|flag provided|invalid value).*$`)
	eventLine   = regexp.MustCompile(`(?m)^ *[0-9:.]+ [A-Z]{3,} .*$`)
)

type runner struct {
	sim         simulation
	dir, binary string
	args        []string
	// rule is the rule that is disabled, if any.
	rule string
	// scenarios are what each seed runs. The empty name leaves the choice to the seed.
	scenarios []string
}

// result is the outcome of one seed.
type result struct {
	seed uint64
	err  error
	// scenario is the one that has failed, if any. log is the last scenario's log, and the file at path has all logs.
	scenario, path, log string
	profile             string
	// ends holds the last line of each scenario, which has a checksum of all messages and their times.
	ends           []string
	simulated, cpu time.Duration
}

// flags returns the arguments that all processes get.
func (r runner) flags() []string {
	if r.rule == "" {
		return slices.Clone(r.args)
	}
	return append(slices.Clone(r.args), "-rule="+r.rule)
}

// list returns the names that the simulation prints in answer to a flag.
func (r runner) list(ctx context.Context, flag string) ([]string, error) {
	cmd := exec.CommandContext(ctx, r.binary, append(r.flags(), flag)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("run the simulation with %s: %w", flag, err)
	}
	return strings.Fields(string(out)), nil
}

// listScenarios sets the scenarios, which depend on the arguments and the rule.
func (r *runner) listScenarios(ctx context.Context) (err error) {
	r.scenarios = []string{""}
	if r.sim.listsScenarios {
		r.scenarios, err = r.list(ctx, "-list-scenarios")
	}
	return err
}

// logPath differs between any two runs that can overlap.
func (r runner) logPath(seed uint64) string {
	owner := r.rule
	if owner == "" && len(r.scenarios) == 1 {
		owner = strings.ReplaceAll(r.scenarios[0], "/", "-")
	}
	return filepath.Join(r.dir, strings.TrimPrefix(fmt.Sprintf("%s-seed-%d.log", owner, seed), "-"))
}

// run runs the scenarios of a seed until one fails.
func (r runner) run(ctx context.Context, seed uint64) result {
	res := result{seed: seed, path: r.logPath(seed)}
	log, err := os.Create(res.path)
	if res.err = err; err != nil {
		return res
	}
	defer log.Close()
	for _, scenario := range r.scenarios {
		res.err = r.runScenario(ctx, scenario, log, &res)
		if res.err != nil {
			res.scenario = scenario
			break
		}
	}
	return res
}

// runScenario runs one process, which appends to the log, and adds its outcome to res.
func (r runner) runScenario(ctx context.Context, scenario string, log *os.File, res *result) error {
	start, err := log.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, maxWallTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.binary, append([]string{fmt.Sprint("-seed=", res.seed)}, r.flags()...)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = r.sim.dir, []string{"GOMAXPROCS=1", "GOGC=off", "TZ=UTC"}, log, log
	cmd.Env = append(cmd.Env, fmt.Sprint(shrink.Variable, "=", res.seed))
	if scenario != "" {
		cmd.Args = append(cmd.Args, "-scenario="+scenario)
	}
	profile := res.path + ".cover"
	if *cover {
		cmd.Args = append(cmd.Args, "-test.coverprofile="+profile)
		defer os.Remove(profile)
	}
	failure := runWithinCPUTime(cmd, maxCPUTime)
	if cmd.ProcessState == nil {
		return failure
	}
	res.cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	text, _ := os.ReadFile(profile) // there is none without -cover, or after a panic
	res.profile += string(text)
	text, err = io.ReadAll(io.NewSectionReader(log, start, math.MaxInt64-start))
	res.log, failure = string(text), errors.Join(failure, err)
	end := endLine.FindStringSubmatch(res.log)
	if end == nil {
		return cmp.Or(failure, errors.New("the simulation did not run to its end"))
	}
	simulated, _ := time.ParseDuration(strings.Replace(end[1], ":", "m", 1) + "s")
	res.simulated += simulated
	res.ends = append(res.ends, end[0])
	return failure
}

// replay runs a seed that has passed again, and compares the checksums.
func (r runner) replay(ctx context.Context, before result) error {
	kept := before.path + ".first"
	if err := os.Rename(before.path, kept); err != nil {
		return err
	}
	ends := append(r.run(ctx, before.seed).ends, "no end")
	for i, end := range before.ends {
		if end != ends[i] {
			return fmt.Errorf("the seed does not replay: %q, then %q; the first log ends in .first", end, ends[i])
		}
	}
	return os.Remove(kept)
}

// reason returns why a run has failed.
func (res result) reason() string {
	reason := cmp.Or(strings.TrimSpace(failureLine.FindString(res.log)), res.err.Error())
	if res.scenario == "" {
		return reason
	}
	return "scenario " + res.scenario + ": " + reason
}

// report describes a failure. The history has the phases, faults, starts and crashes that led to it.
func (r runner) report(res result, withHistory bool) string {
	history := ""
	if at := failureLine.FindStringIndex(res.log); at != nil && withHistory {
		history = strings.Join(eventLine.FindAllString(res.log[:at[1]], -1), "\n") + "\n"
	}
	return fmt.Sprintf("--- FAIL: seed %d: %s\n%s    calls and logs: %s; replay: %s\n", res.seed, res.reason(), history, res.path, r.replayCommand(res.seed))
}

func (r runner) replayCommand(seed uint64) string {
	command := fmt.Sprintf("make %s SEEDS=1 SEED=%d", r.sim.target, seed)
	flags := r.flags()
	if len(flags) == 0 {
		return command
	}
	for i, flag := range flags {
		if strings.Contains(flag, " ") {
			flags[i] = strconv.Quote(flag)
		}
	}
	return fmt.Sprintf("%s ARGS='-- %s'", command, strings.Join(flags, " "))
}
