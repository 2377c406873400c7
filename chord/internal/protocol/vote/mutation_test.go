//go:build mutation

package vote

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/internal/base/mutation"
)

// TestMutations disables one rule at a time, and expects the callers of its scripts to see an anomaly. It
// covers the rules of this package, and those of package register that concern votes.
func TestMutations(t *testing.T) {
	ofRegister := slices.DeleteFunc(register.Rules.Names(), func(rule string) bool {
		return !strings.HasPrefix(rule, "vote") && !strings.HasPrefix(rule, "hold")
	})
	for _, rule := range slices.Concat(Rules.Names(), ofRegister) {
		assert.True(t, slices.ContainsFunc(scripts, func(s script) bool { return s.rule == rule }), "no script covers the rule %s", rule)
	}
	for _, s := range scripts {
		t.Run(s.rule+"/"+s.name, func(t *testing.T) {
			require.NoError(t, s.verdict(t), "with all rules")
			mutation.Break(s.rule, Rules, register.Rules)
			defer mutation.Break("", Rules, register.Rules)
			err := s.verdict(t)
			require.ErrorIs(t, err, errAnomaly, "without the rule")
			t.Log(err)
		})
	}
}
