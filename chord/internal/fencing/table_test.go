package fencing

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestFencesComeBeforeCells checks that MergeTable passes fences to the store and to every shard, even
// those that one shard has just learned.
func TestFencesComeBeforeCells(t *testing.T) {
	n := openRing(t, 1)[0]
	at := register.Attempt{Token: 7, Number: 1}
	e := register.FenceEntry{Key: "lock", Try: at, Sealed: at, By: nil}
	n.fencing.addEntries([]register.FenceEntry{e}) // as if only one shard had learned it
	require.NoError(t, n.fencing.MergeTable(Table{register.AppendFenceEntry(nil, &e)}))
	require.Equal(t, []register.FenceEntry{e}, n.Core.Store.Fences())
	for _, d := range n.Replica.Drivers() {
		d.Apply(func(shard *register.Shard, _ register.Now) { require.Equal(t, at, shard.FenceOf("lock").Sealed) })
	}
}
