package backup

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEarlierLabelStartsNewSeries(t *testing.T) {
	jobs := &LocalJobs{}
	// start returns the ledger of a node that starts with a label.
	start := func(label string) string {
		scope := Scope{Jobs: jobs, RestoredDisks: label}
		before, err := scope.name(t.Context(), NodeLedger)
		require.NoError(t, err)
		scope.RecordLabel(t.Context())
		after, err := scope.name(t.Context(), NodeLedger)
		require.NoError(t, err)
		require.Equal(t, before, after, "a save may precede the recording of the label")
		return after
	}
	original := start("restored")
	require.Equal(t, original, start("restored"))
	require.Equal(t, original, start(""))
	require.NotEqual(t, original, start("drill"))
	require.NotEqual(t, original, start("restored"), "the copy would prune the files of the original")
}
