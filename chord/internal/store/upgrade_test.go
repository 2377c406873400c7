package store

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// downgrade removes the tables that an earlier format lacks. The store must be closed next.
func downgrade(t *testing.T, s *Store, to int) {
	t.Helper()
	b := s.db.NewBatch()
	for table, since := range map[byte]int{tableLog: 3, tableSegments: 3, tableHead: 4, tableHeadsBuilt: 4} {
		if to < since {
			require.NoError(t, b.DeleteRange([]byte{table}, []byte{table + 1}, nil))
		}
	}
	require.NoError(t, s.apply(b))
	f := s.dir.format
	f.Format = to
	require.NoError(t, s.dir.replaceFormat(f.encode()))
}

func TestLogBeginsWithTheUpgrade(t *testing.T) {
	opts := small(vfs.NewMem())
	s := mustOpen(t, opts)
	before := s.LogEnd()
	put(t, s, "old", cellOf(1, 0))
	downgrade(t, s, 2)

	s = reopen(t, s, opts)
	require.Equal(t, ring.BaseLevel, s.Identity().Format)
	requireLost(t, s, before)
	_, ok := s.LogOrigin()
	require.False(t, ok, "the log lacks the first cell")
	after := s.LogEnd()
	put(t, s, "new", cellOf(2, 0))
	s = reopen(t, s, opts)
	require.Equal(t, []string{"new"}, keysAfter(t, s, after))
}
