package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/protocol/feed"
)

func TestEndOfAChainOmitsTheRemedyOfTheFeed(t *testing.T) {
	_, err := feed.DecodeCursor("?")
	require.ErrorContains(t, err, "; pass the cursor")
	require.Equal(t, "the cursor is damaged or does not come from a ring", withoutRemedy(err))

	err = backend.Errorf(backend.TooOld, "", "too much has changed")
	require.Equal(t, err.Error(), withoutRemedy(err))
}
