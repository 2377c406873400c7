package feed

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

// Scheduled backups print the cause alone, because the remedy is for other readers of the feed.
func TestRefusedCursorHasACauseWithoutTheRemedy(t *testing.T) {
	_, err := DecodeCursor("?")
	require.ErrorContains(t, err, "; pass the cursor")
	cause, ok := errors.AsType[phrase.CursorError](err)
	require.True(t, ok)
	require.EqualError(t, cause, "the cursor is damaged or does not come from a ring")
}

func TestManualStatesTheLimitOfMembers(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/limits.md")
	require.NoError(t, err)
	require.Contains(t, string(page), fmt.Sprintf("| the change feed | rings of up to %d members;", MaxMembers))
}
