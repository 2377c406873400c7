package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// verdictFile exists in a suite's directory only if all checks have passed. cmd/chord-plugin/package/release reads it.
const verdictFile = "PASSED"

// failureLine matches the lines of a log that name a failed test, package or seed.
var failureLine = regexp.MustCompile(`(?m)^( *--- FAIL|FAIL\s|panic:|make.*: \*\*\*).*$`)

type suite struct {
	// root is the directory of the Makefile. If it is empty, that is the working directory.
	root string
	dir  string
	// commit is the commit for which the passes are recorded, if any.
	commit  string
	timeout time.Duration
	// The first check of the foreground runs alone, because it builds what the others share.
	foreground, background []string

	mu      sync.Mutex
	out     io.Writer
	results map[string]result
}

func (s *suite) run(ctx context.Context) error {
	if err := s.verifyCheckout(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	began := time.Now()
	s.results = map[string]result{}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	runEach := func(targets []string, niceness int) {
		for _, target := range targets {
			if err := s.runOnce(ctx, target, niceness); err != nil {
				abort(err)
				return
			}
		}
	}

	runEach(s.foreground[:1], normalNiceness)
	var background sync.WaitGroup
	background.Go(func() { runEach(s.background, backgroundNiceness) })
	runEach(s.foreground[1:], normalNiceness)
	background.Wait()

	if missing := s.summarize(time.Since(began)); len(missing) > 0 {
		incomplete := fmt.Errorf("these checks have not passed: %s. The logs are in %s", strings.Join(missing, ", "), s.dir)
		return errors.Join(incomplete, context.Cause(ctx))
	}
	return os.WriteFile(filepath.Join(s.dir, verdictFile), nil, 0o644)
}

// runOnce runs a check, unless it has passed before. A failed check is a result; an error ends the whole suite.
func (s *suite) runOnce(ctx context.Context, target string, niceness int) error {
	record := filepath.Join(s.dir, target+".passed")
	if _, err := os.Stat(record); err == nil {
		s.report(target, result{outcome: passedEarlier})
		return nil
	}
	if ctx.Err() != nil {
		return nil
	}
	s.printf("=== make %s\n", target)
	res, err := s.runCheck(ctx, target, niceness)
	if err != nil {
		return err
	}
	if res.outcome == passed {
		if err := s.verifyCheckout(); err != nil {
			return err
		}
		if err := os.WriteFile(record, nil, 0o644); err != nil {
			return err
		}
	}
	s.report(target, res)
	return nil
}

// verifyCheckout fails if a pass would say nothing about the suite's commit.
func (s *suite) verifyCheckout() error {
	if s.commit == "" {
		return nil
	}
	cmd := exec.Command("sh", "-c", "git rev-parse HEAD && git status --porcelain --untracked-files=normal")
	cmd.Dir = s.root
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("inspect the checkout: %w: %s", err, out)
	}
	head, changes, _ := strings.Cut(string(out), "\n")
	if head != s.commit {
		return fmt.Errorf("the checkout has moved to another commit. Check out %s to continue", s.commit)
	}
	if changes != "" {
		return fmt.Errorf("the checkout has uncommitted changes. Commit or stash them, and run the checks again:\n%s", changes)
	}
	return nil
}

func (s *suite) printf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintf(s.out, format, args...)
}

// report prints a check's log in one piece, because two checks run at once.
func (s *suite) report(target string, res result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.results[target] = res
	fmt.Fprintf(s.out, "%s=== make %s: %s\n", res.log, target, res.outcome)
}

// summarize prints the failures and the times, and returns the checks that have not passed.
func (s *suite) summarize(elapsed time.Duration) (missing []string) {
	var table strings.Builder
	total := result{outcome: passed, elapsed: elapsed}
	for _, target := range slices.Concat(s.foreground, s.background) {
		res := s.results[target]
		total.cpu += res.cpu
		if res.outcome != passed && res.outcome != passedEarlier {
			missing = append(missing, target)
			total.outcome = failed
			for _, line := range failureLine.FindAllString(res.log, -1) {
				s.printf("%s\n", line)
			}
		}
		if slices.Contains(s.background, target) {
			target += " (in the background)"
		}
		table.WriteString(res.row(target))
	}
	s.printf("\nelapsed      CPU  result\n%s%s", &table, total.row("total"))
	return missing
}
