package migrate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestCompareNeedsNoOtherServerAndWritesNothing(t *testing.T) {
	d := newDestination(t)
	_, err := d.try(Import{Path: stoppedServer(t, "a", 5), Compare: true})
	require.ErrorContains(t, err, "differ in 2 keys")
	require.False(t, d.has(tokenAt(5)) || d.has(hostkeys.Migration))
}

func TestCompareDoesNotTrustAFilteredListing(t *testing.T) {
	d, dir := newDestination(t), serverWith(t)
	_, err := d.try(Import{Path: dir})
	require.NoError(t, err)
	report, err := d.try(Import{Path: dir, Compare: true})
	require.NoError(t, err)
	require.True(t, report.Verified)
	report, err = d.try(Import{Path: dir, Compare: true, Filtered: func() bool { return true }})
	require.ErrorIs(t, err, backend.ErrUnauthorized)
	require.False(t, report.Verified)
}
