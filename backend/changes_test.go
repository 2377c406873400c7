package backend

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheckChanges(t *testing.T) {
	limits := DefaultLimits()
	longest := Cursor(strings.Repeat("c", MaxCursorSize))
	require.NoError(t, limits.CheckChanges(ChangesQuery{}))
	require.NoError(t, limits.CheckChanges(ChangesQuery{Prefix: "a/", Cursor: longest, Wait: MaxChangesWait}))
	for name, q := range map[string]ChangesQuery{
		"long cursor":   {Cursor: longest + "c"},
		"negative wait": {Wait: -1},
		"long wait":     {Wait: MaxChangesWait + 1},
		"bad prefix":    {Prefix: "a\x00"},
	} {
		require.ErrorIs(t, limits.CheckChanges(q), ErrInvalid, name)
	}
}
