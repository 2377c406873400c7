package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// TestFences checks that the fence table keeps the newest entries and survives a crash.
func TestFences(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, small(fs))
	require.Empty(t, s.Fences())
	tried := register.FenceEntry{Key: "b", Try: register.Attempt{Token: 7, Number: 1}}
	sealed := register.FenceEntry{Key: "b", Try: register.Attempt{Token: 7, Number: 1}, Sealed: register.Attempt{Token: 7, Number: 1}, By: []ring.Node{3, 1}}
	other := register.FenceEntry{Key: "a", Try: register.Attempt{Token: 2, Number: 1}}
	require.NoError(t, s.SaveFences([]register.FenceEntry{tried, other}))
	require.NoError(t, s.SaveFences([]register.FenceEntry{sealed}))
	require.NoError(t, s.SaveFences([]register.FenceEntry{tried}))
	want := []register.FenceEntry{other, sealed}
	require.Equal(t, want, s.Fences())
	crashed := fs.CrashClone(vfs.CrashCloneCfg{})
	again := mustOpen(t, small(crashed))
	require.Equal(t, want, again.Fences())
}

// TestDroppedFenceStaysGone checks that a drop removes the row, and that neither a crash nor an old entry
// brings it back, even after a later drop has replaced that drop in the table.
func TestDroppedFenceStaysGone(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, small(fs))
	at := register.Attempt{Token: 7, Number: 1}
	gone, stays := register.FenceEntry{Key: "gone", Try: at, Sealed: at}, register.FenceEntry{Key: "stays", Try: at, Sealed: at}
	require.NoError(t, s.SaveFences([]register.FenceEntry{gone, stays}))
	first := register.FenceDrop{}.Begin("gone", 7).End(9)
	for _, drop := range []register.FenceDrop{first, first.Begin("other", 8).End(10)} {
		require.NoError(t, s.SaveFences([]register.FenceEntry{drop.Entry()}))
		require.NoError(t, s.SaveFences([]register.FenceEntry{gone}))
		stays.Drop = drop
		want := []register.FenceEntry{drop.Entry(), stays}
		require.Equal(t, want, s.Fences())
		require.Equal(t, want, mustOpen(t, small(fs.CrashClone(vfs.CrashCloneCfg{}))).Fences())
	}
}

// A member that has installed an attempt must refuse older tokens after a crash, even if it never hears of the seal.
func TestUnsealedAttemptSurvivesCrash(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := mustOpen(t, small(fs))
	sealed := register.Attempt{Token: 7, Number: 1}
	for _, try := range []register.Attempt{sealed, {Token: 8, Number: 1}, {Token: 8, Number: 2}} {
		want := []register.FenceEntry{{Key: "lock", Try: try, Sealed: sealed}}
		require.NoError(t, s.SaveFences(want))
		require.Equal(t, want, mustOpen(t, small(fs.CrashClone(vfs.CrashCloneCfg{}))).Fences())
	}
}
