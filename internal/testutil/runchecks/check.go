package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

const (
	normalNiceness     = 0
	backgroundNiceness = 19
)

// cleanupTime is how long the processes of a check have to end after SIGTERM.
const cleanupTime = 10 * time.Second

type outcome int

const (
	notRun outcome = iota
	passed
	passedEarlier
	failed
	timedOut
	interrupted
)

func (o outcome) String() string {
	return [...]string{"NOT RUN", "passed", "passed earlier", "FAILED", "TIMED OUT", "INTERRUPTED"}[o]
}

type result struct {
	outcome      outcome
	elapsed, cpu time.Duration
	log          string
}

func (r result) row(name string) string {
	return fmt.Sprintf("%7v  %7v  %-14v  %s\n", r.elapsed.Round(time.Second), r.cpu.Round(time.Second), r.outcome, name)
}

// runCheck makes one target. It leaves no process of that target behind.
func (s *suite) runCheck(ctx context.Context, target string, niceness int) (result, error) {
	log, err := os.Create(filepath.Join(s.dir, target+".log"))
	if err != nil {
		return result{}, err
	}
	defer log.Close()

	limited, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	cmd := exec.CommandContext(limited, "nice", "-n", fmt.Sprint(niceness), "make", "--no-print-directory", target)
	cmd.Dir = s.root
	cmd.Stdout = log
	cmd.Stderr = log
	// An inherited option of make, such as -i, could hide a failure.
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = cleanupTime

	began := time.Now()
	if err := cmd.Start(); err != nil {
		return result{}, err
	}
	err = cmd.Wait()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // The group is usually gone.

	res := result{elapsed: time.Since(began), cpu: cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()}
	switch {
	case err == nil:
		res.outcome = passed
	case ctx.Err() != nil:
		res.outcome = interrupted
	case limited.Err() != nil:
		res.outcome = timedOut
	default:
		res.outcome = failed
	}
	text, err := os.ReadFile(log.Name())
	res.log = string(text)
	return res, err
}
