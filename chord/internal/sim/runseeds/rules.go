package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// searchRules disables each of the rules in turn, and reports after how many seeds the simulation fails.
func (r runner) searchRules(ctx context.Context, list string) error {
	known, err := r.list(ctx, "-list-rules")
	if err != nil {
		return err
	}
	names := known
	if list != "all" {
		names = strings.Split(list, ",")
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return fmt.Errorf("the simulation has no rule %q; use some of %s", name, strings.Join(known, ","))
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
	fmt.Printf("the simulation finds %d of %d rules within %d seeds\n", s.found.Load(), len(names), *count)
	if r.sim.scripts == "" && list == "all" { // Other simulations find the rest.
		return nil
	}
	if int(s.found.Load()) < len(names) {
		return errors.New("some rules were not found; strengthen their scenarios, or give them scripts")
	}
	if list != "all" {
		return nil
	}
	if err := r.goTest(ctx, "-count=1", "-run=^TestMutations$", r.sim.scripts).Run(); err != nil {
		return fmt.Errorf("run the scripts without each rule: %w", err)
	}
	return nil
}

// A ruleSearch is the state that the searches for all rules share.
type ruleSearch struct {
	runner
	// baselines maps a seed and a scenario to a function that reports whether it passes with all rules.
	baselines sync.Map
	found     atomic.Int64
}

// search runs seeds without a rule until one fails that passes with it. With -rate, it runs all.
func (s *ruleSearch) search(ctx context.Context, rule string) error {
	without := s.runner
	without.rule = rule
	if err := without.listScenarios(ctx); err != nil {
		return err
	}
	var finds []result
	for n := uint64(0); n < *count && (*rate || finds == nil); n++ {
		res := without.run(ctx, *first+n)
		caught := res.err != nil && s.passes(ctx, res.seed, res.scenario)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if caught {
			finds = append(finds, res)
		} else {
			os.Remove(res.path)
		}
	}
	if finds == nil {
		fmt.Printf("%-22s not found\n", rule)
		return nil
	}
	s.found.Add(1)
	res := finds[0]
	how := fmt.Sprintf("after %3d seeds,", res.seed-*first+1)
	if *rate {
		how = fmt.Sprintf("by %3d of %d seeds, first", len(finds), *count)
	}
	fmt.Printf("%-22s found %s by seed %d: %.150s\n", rule, how, res.seed, res.reason())
	return nil
}

// passes reports whether a scenario of a seed passes with all rules. Each runs only once.
func (s *ruleSearch) passes(ctx context.Context, seed uint64, scenario string) bool {
	baseline, _ := s.baselines.LoadOrStore(fmt.Sprint(seed, " ", scenario), sync.OnceValue(func() bool {
		with := s.runner
		with.scenarios = []string{scenario}
		res := with.run(ctx, seed)
		if res.err == nil {
			os.Remove(res.path)
		} else if ctx.Err() == nil {
			fmt.Print(with.report(res, false))
		}
		return res.err == nil
	}))
	return baseline.(func() bool)()
}
