package store

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// The damaged table has only the first and the last key, and is above one that has all keys.
func TestDamagedIndexCostsOnlyItsOwnKeys(t *testing.T) {
	mem, _ := layered(t)
	s := openUncompacted(t, mem)
	hit := []string{layeredKey(0), layeredKey(layeredKeys - 1)}
	for _, key := range hit {
		put(t, s, key, layeredCell(3))
	}
	require.NoError(t, s.db.Flush())
	tables, err := s.tables()
	require.NoError(t, err)
	slices.SortFunc(tables, func(a, b table) int { return int(b.number) - int(a.number) })
	require.NoError(t, s.Close())
	newest := tableOf(tables, cellRows)
	flipInTable(t, mem, newest, newest.size-100)

	s = openUncompacted(t, mem)
	d := scrubbed(t, s)[0]
	require.Len(t, unreadableKeys(t, s), layeredKeys)
	require.NoError(t, s.RewriteHidden(d))
	require.Equal(t, hit, unreadableKeys(t, s), "their older versions must not come back")

	require.NoError(t, s.Repair(d, nil))
	for i := range layeredKeys {
		_, found, err := s.Load(layeredKey(i))
		require.NoError(t, err)
		require.Equal(t, !slices.Contains(hit, layeredKey(i)), found, i)
	}
}
