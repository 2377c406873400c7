package gossip

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFailedLookupKeepsTheUnansweredSeeds(t *testing.T) {
	g := &Gossip{seeds: []string{"app:7946", "missing:7946"}, unanswered: map[string][]UnansweredSeed{}, table: &table{}}
	require.Equal(t, []UnansweredSeed{{Addr: "app:7946"}, {Addr: "missing:7946"}}, g.UnansweredSeeds(), "neither has been tried")
	addrs := []UnansweredSeed{{Addr: "127.0.0.2:7946"}, {Addr: "127.0.0.3:7946", KeysDiffer: true}}
	g.recordUnanswered("app:7946", addrs, true)
	g.recordUnanswered("missing:7946", nil, false)
	g.recordUnanswered("app:7946", nil, false)
	require.Equal(t, addrs, g.UnansweredSeeds())
	g.recordUnanswered("app:7946", nil, true)
	require.Empty(t, g.UnansweredSeeds())
}
