package register_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/sim/ringsim"
)

// In TestOwnerTracksHotKey, a's change is indeterminate, and b changes the key more often than the lineage
// records. a observes b's proposals, so its caller still learns the outcome.
func TestOwnerTracksHotKey(t *testing.T) {
	const busy = "b writes"
	for name, tc := range map[string]struct {
		offers string
		steps  []string
		want   string // result of the final read
	}{
		"applied": {"no", []string{
			"submit a 2 put k 20", "deliver kind=accept", "drop kind=accepted", busy,
		}, "done 139 "},
		"not applied": {"no", []string{
			"submit a 2 put k 20", "drop", "submit b 3 put k 30", "drop to=a", "settle", busy,
		}, "done 20 "},
		"first sent long after it began": {"no", []string{
			"submit b 3 put k 30", "settle", "submit a 5 put k 50", "submit a 2 put k 20", "drop", busy,
			"tick 600ms", "deliver kind=prepare", "stall a", "deliver kind=promise", "drop", busy, "resume a",
		}, "done 20 "},
		"sent after late promises": {"no", []string{
			"submit b 3 put k 30", "settle", "submit a 2 put k 20", "deliver kind=prepare", "hold kind=promise", busy,
			"release", "settle", busy,
		}, "done 20 "},
		"offered and applied": {"yes", []string{
			"submit b 3 put k 30", "settle", "tick 1s", "submit a 2 put k 20", "deliver kind=offer", "drop kind=accepted", busy,
		}, "done 139 "},
		"offered and not applied": {"yes", []string{
			"submit b 3 put k 30", "settle", "tick 1s", "submit a 2 put k 20", "drop", busy,
		}, "done 20 "},
		"forwarded and applied": {"yes", []string{
			"slow a a", "submit b 3 put k 30", "settle", "submit a 2 put k 20", "deliver kind=forward", "deliver kind=accept",
			"deliver kind=accepted", "drop kind=result", busy,
		}, "done 139 "},
	} {
		t.Run(name, func(t *testing.T) {
			var s ringsim.Script
			var said strings.Builder
			do := func(line string) {
				words := strings.Fields(line)
				said.WriteString(s.Do(words[0], words[1:]))
			}
			for _, line := range []string{"ring members=3 replicas=3 offers=" + tc.offers, "submit a 1 put k 10", "settle", "slow b a"} {
				do(line)
			}
			token := 100
			for _, line := range tc.steps {
				if line != busy {
					do(line)
					continue
				}
				for range 40 {
					do(fmt.Sprintf("submit b %d put k %d", token, token))
					do("settle")
					token++
				}
			}
			for _, line := range []string{"tick 2s", "settle", "tick 1s", "settle", "read c 9 k", "settle", "judge"} {
				do(line)
			}
			require.Contains(t, said.String(), "a answers 2: done")
			require.Contains(t, said.String(), "c answers 9: "+tc.want)
			require.True(t, strings.HasSuffix(said.String(), "\nlinearizable\n"), said.String())
		})
	}
}
