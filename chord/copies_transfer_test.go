package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/internal/transfer"
)

// A node may stop while cells are on their way.
func TestCellsForClosedShardsAreGivenUp(t *testing.T) {
	n := openRing(t, 1)[0]
	st := n.ring.Load()
	require.NoError(t, n.Close())
	begun := n.copyCells(st, []transfer.Offer{{Key: "k"}})
	require.Equal(t, register.Unknown, begun[0].giveUp())
}
