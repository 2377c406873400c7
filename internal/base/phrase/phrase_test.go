package phrase

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// Released programs send and match these texts. This table is append-only.
func TestPhrasesAreStable(t *testing.T) {
	for current, released := range map[string]string{
		RingClosed:       "the ring serves nothing",
		RingReplaced:     "has replaced this one",
		RestoreTookOver:  "took over the ring",
		TooManyViews:     "this member has too many open views for other snapshots or listings; try again later",
		NothingChanged:   "nothing was changed",
		KeyMissing:       "does not exist",
		HostRefused:      "refused a request for the host",
		LocalOnly:        "serves its own machine alone",
		UnknownToken:     "ACL not found: there is no such token",
		PermissionDenied: "Permission denied",
		ACLNotFound:      "ACL not found",
		ACLsDisabled:     "ACL support disabled",
		BootstrapDone:    "ACL bootstrap no longer allowed",
		ValueTooLarge:    "put failed due to value being too large",
		ValueExceeds:     "Value exceeds",
	} {
		require.Equal(t, released, current)
	}
}

// Package backend imports nothing, so it spells this phrase itself.
func TestLimitsUseThePhraseForLargeValues(t *testing.T) {
	limits := backend.Limits{MaxValueSize: 1}
	require.True(t, In(limits.CheckValue("k", []byte("ab")), ValueTooLarge))
	require.False(t, In(limits.CheckValue("k", []byte("a")), ValueTooLarge))
}
