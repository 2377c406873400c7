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

func TestMutations(t *testing.T) {
	defer mutation.Break("", mirror.Rules)
	for _, rule := range mirror.Rules.Names() {
		t.Run(rule, func(t *testing.T) {
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return slices.Contains(caughtBy[s.name], rule) })
			if i < 0 {
				t.Fatal("the rule has no scenario; add it to caughtBy")
			}
			mutation.Break(rule, mirror.Rules)
			caught := 0
			for n := range uint64(maxSeeds) {
				if err := simulate(t, scenarios[i], *firstSeed+n); err != nil {
					if caught++; caught == *catches {
						t.Logf("caught in %d of %d runs: %v", caught, n+1, err)
						return
					}
				}
			}
			t.Errorf("only %d of %d runs of scenario %q fail without the rule", caught, maxSeeds, scenarios[i].name)
		})
	}
}
