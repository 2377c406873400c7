package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// searchRules disables each of the rules in turn, and reports after how many seeds the simulation fails.
func (r runner) searchRules(ctx context.Context, list string) error {
	out, err := exec.CommandContext(ctx, r.binary, "-list-rules").Output()
	if err != nil {
		return fmt.Errorf("list the rules: %w", err)
	}
	known := strings.Fields(string(out))
	names := known
	if list != "all" {
		names = strings.Split(list, ",")
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("there is no rule %q; the files rules_mutation.go list them", name)
		}
	}

	s := &ruleSearch{runner: r}
	var searches errgroup.Group
	searches.SetLimit(int(*workers))
	for _, name := range names {
		searches.Go(func() error { return s.search(ctx, name) })
	}
	if err := searches.Wait(); err != nil {
		return err
	}
	fmt.Printf("the simulation finds %d of %d rules within %d seeds\n", s.found, len(names), *count)
	return nil
}

// A ruleSearch is the state that the searches for all rules share.
type ruleSearch struct {
	runner
	// baselines maps a seed to a function that reports whether it passes with all rules.
	baselines sync.Map

	mu    sync.Mutex
	found int
}

// search runs seeds without a rule until one fails that passes with it.
func (s *ruleSearch) search(ctx context.Context, rule string) error {
	without := s.runner
	without.rule = rule
	if err := without.listScenarios(ctx); err != nil {
		return err
	}
	for n := range *count {
		res := without.run(ctx, *first+n)
		caught := res.err != nil && s.passes(ctx, res.seed)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if !caught {
			os.Remove(res.path)
			continue
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.found++
		fmt.Printf("%-22s found after %3d seeds, by seed %d: %.150s\n", rule, n+1, res.seed, res.reason())
		return nil
	}
	fmt.Printf("%-22s not found\n", rule)
	return nil
}

// passes reports whether a seed passes with all rules. Each seed runs only once.
func (s *ruleSearch) passes(ctx context.Context, seed uint64) bool {
	baseline, _ := s.baselines.LoadOrStore(seed, sync.OnceValue(func() bool {
		res := s.run(ctx, seed)
		if res.err == nil {
			os.Remove(res.path)
		} else if ctx.Err() == nil {
			fmt.Print(s.report(res, false))
		}
		return res.err == nil
	}))
	return baseline.(func() bool)()
}
