//go:build mutation

package barrier_test

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

var without = flag.String("without", "", "run the checks of this rule without the rule, so that they fail")

// TestMutations expects the checks of each rule to pass, and then each of them to fail in a process in which
// that rule is disabled.
func TestMutations(t *testing.T) {
	names := barrier.Rules.Names()
	require.Len(t, names, int(barrier.Count), "rules_mutation.go must name every rule of rule.go")
	if *without != "" {
		mutation.Break(*without, barrier.Rules)
		checksOf[slices.Index(names, *without)].run(t)
		return
	}
	t.Run("enabled", TestBarriers)
	for rule, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestMutations$", "-test.timeout=5m", "-without="+name).CombinedOutput()
			t.Logf("%v\n%s", err, out)
			for check := range checksOf[rule] {
				if !strings.Contains(string(out), "--- FAIL: TestMutations/"+strings.ReplaceAll(check, " ", "_")+" (") {
					t.Errorf("mutation not detected by %q", check)
				}
			}
		})
	}
}
