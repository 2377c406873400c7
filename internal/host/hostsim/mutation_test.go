//go:build mutation

package hostsim

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
	"github.com/chord-plugin/chord-plugin/internal/host/pgsocket"
)

// caughtBy names the rules that each scenario is best at catching. Any edit of the code reshuffles the seeds, so at
// least one seed in five must catch a rule; runseeds -rate measures that.
//
// Each rule of package mirror must be here. The others have scripts in package pgsocket, and are here only to show that
// the socket's judges work.
var caughtBy = map[string][]string{
	"adapter/late":      {"through", "overlap", "order-writes", "order-reads", "detach"},
	"adapter/feed":      {"complete"},
	"adapter/rescans":   {"cursor-first", "rescan"},
	"adapter/unknown":   {"settle"},
	"adapter/refusals":  {"repeat-refused"},
	"socket/refusals":   {"end-refused"},
	"adapter/takeovers": {"same-holder", "fence-first"},
	"adapter/pauses":    {"lease"},
	"adapter/feedless":  {"floor", "hold"},
	"socket/cancels":    {"revert-missed", "await-receipt", "ask-holder"},
	"socket/mounts":     {"depose-missed", "order-tables"},
}

func init() {
	flag.Func("rule", "disable this rule; the default of -scenario is then the one that catches it", func(rule string) error {
		mutation.Break(rule, mirror.Rules, hosting.Rules, pgsocket.Rules)
		for scenario, rules := range caughtBy {
			if *only == "" && slices.Contains(rules, rule) {
				*only = scenario
			}
		}
		return nil
	})
	flag.BoolFunc("list-rules", "print the names of the rules that seeds must catch, and exit", func(string) error {
		listRules()
		return nil
	})
}

func listRules() {
	rules := slices.Concat(slices.Collect(maps.Values(caughtBy))...)
	for _, rule := range mirror.Rules.Names() {
		if !slices.Contains(rules, rule) {
			fmt.Fprintf(os.Stderr, "the rule %q has no scenario; add it to caughtBy in internal/host/hostsim\n", rule)
			os.Exit(2)
		}
	}
	slices.Sort(rules)
	for _, rule := range rules {
		fmt.Println(rule)
	}
	os.Exit(0)
}
