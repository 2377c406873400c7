package register_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/ringsim"
)

// TestSettleOvertakesWhatWaitsForItsFence queues changes that do not fit into one round. They cannot proceed until the
// fence is sealed, which it never is if Settle waits behind them.
func TestSettleOvertakesWhatWaitsForItsFence(t *testing.T) {
	crowd := make([]string, 100)
	for i := range crowd {
		crowd[i] = fmt.Sprintf("submit a %d put k %[1]d", 100+i)
	}
	for name, waiting := range map[string][]string{
		"different fences": {"submit a 2 put k 20", "submit a 3 put k 30 fence=2"},
		"a crowd":          crowd,
	} {
		t.Run(name, func(t *testing.T) {
			var s ringsim.Script
			do := func(lines ...string) (output string) {
				for _, line := range lines {
					words := strings.Fields(line)
					output += s.Do(words[0], words[1:])
				}
				return output
			}
			do("ring members=2 replicas=2 clients=1", "reachable x a,b no", "submit x 1 put k 10 fence=1")
			do("deliver kind=prepare", "deliver kind=promise", "drop kind=accept to=a", "deliver kind=accept", "freeze x")
			do("install a,b 2.1")
			do(waiting...)
			output := do("settle", "settle-fence a 9 k 2.1 a,b", "tick 1s", "settle", "tick 1s", "settle")
			require.Regexp(t, `(?m)^.*\b9\b.*done`, output)
		})
	}
}
