package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/sim/shrink"
)

// The simulation marks these lines of its log.
var (
	endLine     = regexp.MustCompile(`(?m)^ *([0-9.]+) END .*$`)
	failureLine = regexp.MustCompile(`(?m)^( *[0-9.]+ FAIL |panic: |fatal error: |SIGQUIT|flag provided|invalid value).*$`)
	eventLine   = regexp.MustCompile(`(?m)^ *[0-9.]+ [A-Z]{3,} .*$`)
)

type runner struct {
	dir, binary string
	args        []string
	// rule is the rule that is disabled, if any.
	rule string
}

// result is the outcome of one run.
type result struct {
	seed               uint64
	err                error
	path, log, profile string
	simulated, cpu     time.Duration
}

func (r runner) run(ctx context.Context, seed uint64) result {
	res := result{seed: seed, path: filepath.Join(r.dir, strings.TrimPrefix(fmt.Sprintf("%s-seed-%d.log", r.rule, seed), "-"))}
	log, err := os.Create(res.path)
	if res.err = err; err != nil {
		return res
	}
	defer log.Close()
	ctx, cancel := context.WithTimeout(ctx, maxWallTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, r.binary, append([]string{fmt.Sprint("-seed=", seed)}, r.args...)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // prints the goroutines
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = simulation, []string{"GOMAXPROCS=1", "GOGC=off", "TZ=UTC"}, log, log
	cmd.Env = append(cmd.Env, fmt.Sprint(shrink.Variable, "=", seed))
	if r.rule != "" {
		cmd.Args = append(cmd.Args, "-rule="+r.rule)
	}
	profile := res.path + ".cover"
	if *cover {
		cmd.Args = append(cmd.Args, "-test.coverprofile="+profile)
		defer os.Remove(profile)
	}
	res.err = runWithinCPUTime(cmd, maxCPUTime)
	if cmd.ProcessState == nil {
		return res
	}
	res.cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	text, err := os.ReadFile(res.path)
	res.log, res.err = string(text), errors.Join(res.err, err)
	if end := endLine.FindStringSubmatch(res.log); end != nil {
		res.simulated, _ = time.ParseDuration(end[1] + "s")
	} else if res.err == nil {
		res.err = errors.New("the simulation did not run to its end")
	}
	text, _ = os.ReadFile(profile) // there is none without -cover, or after a panic
	res.profile = string(text)
	return res
}

// replay runs a seed again. The last line of a run has a checksum of all packets and their times.
func (r runner) replay(ctx context.Context, before result) error {
	again := r.run(ctx, before.seed)
	if a, b := endLine.FindString(before.log), endLine.FindString(again.log); a != b {
		return errors.Join(fmt.Errorf("the seed does not replay: %q, then %q; the first log ends in .first", a, b),
			os.WriteFile(before.path+".first", []byte(before.log), 0o644))
	}
	return nil
}

// reason returns why a run has failed.
func (res result) reason() string {
	return cmp.Or(strings.TrimSpace(failureLine.FindString(res.log)), res.err.Error())
}

// report describes a failure. The history has the phases, faults, starts and crashes that led to it.
func (res result) report(withHistory bool) string {
	history := ""
	if at := failureLine.FindStringIndex(res.log); at != nil && withHistory {
		history = strings.Join(eventLine.FindAllString(res.log[:at[1]], -1), "\n") + "\n"
	}
	return fmt.Sprintf("--- FAIL: seed %d: %s\n%s    calls and logs: %s; replay: make sim-node SEEDS=1 SEED=%[1]d\n", res.seed, res.reason(), history, res.path)
}
