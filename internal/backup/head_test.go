package backup

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/phrase"
)

func TestEndOfAChainOmitsTheRemedyOfTheFeed(t *testing.T) {
	var err error = backend.Errorf(backend.Invalid, "", "%w; pass the cursor unchanged", phrase.CursorError("the cursor is damaged"))
	require.Equal(t, "the cursor is damaged", withoutRemedy(err))

	err = backend.Errorf(backend.TooOld, "", "too much has changed")
	require.Equal(t, err.Error(), withoutRemedy(err))
}
