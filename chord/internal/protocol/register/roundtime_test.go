package register

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A node that is near a majority of the members waits longer only for a proposer whose rounds cross the long distance.
func TestForwardTimeoutFollowsTheProposersRounds(t *testing.T) {
	const near, far = time.Millisecond, 60 * time.Millisecond
	for name, tc := range map[string]struct {
		distances [3]int // of the owners; the first is the proposer
		roundTime time.Duration
	}{
		"near proposer and quorum": {[3]int{0, 0, 1}, near},
		"far proposer":             {[3]int{1, 0, 0}, far},
		"far quorum":               {[3]int{0, 1, 1}, far},
	} {
		a := newHarness(t, Config{Self: 77})
		a.SetRoundTrips(near, far)
		distances := Distances{}
		for i, owner := range a.peers {
			distances[owner] = tc.distances[i]
		}
		a.SetDistances(distances)
		require.Equal(t, 12*tc.roundTime+4*far, a.forwardTimeout(&op{key: "k", to: a.peers[0]}).Truncate(time.Millisecond), name)
	}
}
