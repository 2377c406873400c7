//go:build mutation

package hostsim

import (
	"flag"
	"slices"
	"testing"

	"github.com/chord-plugin/chord-plugin/internal/mirror"
	"github.com/chord-plugin/chord-plugin/internal/protocol/mutation"
)

// maxSeeds bounds the search for a violation. Runs do not replay exactly, so the bound is generous: a rule that
// one run in ten catches escapes with a probability below 1e-13.
const maxSeeds = 300

var catches = flag.Int("catches", 1, "how many runs must catch each rule; use more to estimate the rate")

// caughtBy names the rules that each scenario is best at catching.
var caughtBy = map[string][]string{
	"late":      {"quiet", "mark-first", "keep-draft", "through", "overlap", "order-writes", "order-reads", "tell-after", "detach"},
	"writes":    {"plus-two", "drain"},
	"feed":      {"complete", "no-gap"},
	"rescans":   {"cursor-first", "rescan"},
	"unknown":   {"settle"},
	"takeovers": {"same-holder", "barrier", "fence-first"},
	"pauses":    {"age", "lease"},
	"feedless":  {"floor", "hold", "tell-direct"},
}

// caughtOnSocket is caughtBy for socketScenarios.
var caughtOnSocket = map[string][]string{
	"cancels": {"revert", "receipt"},
	"mounts":  {"depose", "order-tables"},
}

// scenarioFor returns the name of the scenario that catches a rule, and a function that runs it.
func scenarioFor(t *testing.T, rule string) (string, func(seed uint64) error) {
	for _, s := range scenarios {
		if slices.Contains(caughtBy[s.name], rule) {
			return s.name, func(seed uint64) error { return simulate(t, s, seed) }
		}
	}
	for _, s := range socketScenarios {
		if slices.Contains(caughtOnSocket[s.name], rule) {
			return s.name, func(seed uint64) error { return simulateSocket(t, s, seed) }
		}
	}
	t.Fatal("the rule has no scenario; add it to caughtBy")
	return "", nil
}

func TestMutations(t *testing.T) {
	defer mutation.Break("", mirror.Rules)
	for _, rule := range mirror.Rules.Names() {
		t.Run(rule, func(t *testing.T) {
			name, run := scenarioFor(t, rule)
			mutation.Break(rule, mirror.Rules)
			caught := 0
			for n := range uint64(maxSeeds) {
				if err := run(*firstSeed + n); err != nil {
					if caught++; caught == *catches {
						t.Logf("caught in %d of %d runs: %v", caught, n+1, err)
						return
					}
				}
			}
			t.Errorf("only %d of %d runs of scenario %q fail without the rule", caught, maxSeeds, name)
		})
	}
}
