package cut

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

func encoded(data []byte) []byte {
	return register.AppendCell(nil, &register.Cell{Value: register.Value{Live: true, Data: data}})
}

// FuzzPage checks that arbitrary bytes are either rejected or decoded safely, and that any key and data
// survive a round trip.
func FuzzPage(f *testing.F) {
	var seed PageReply
	require.NoError(f, seed.Add([]byte("k"), encoded([]byte("v")), true))
	for n := range len(seed.Rows) + 1 {
		f.Add(seed.Rows[:n], n%2 == 0)
	}
	f.Fuzz(func(t *testing.T, b []byte, whole bool) {
		var c cell
		rows, _ := (&PageReply{Rows: b}).appendRows(nil)
		for _, r := range rows {
			if c.decode(r.payload) == nil {
				require.LessOrEqual(t, len(r.key)+len(c.Value.Data), len(b))
			}
		}
		var page PageReply
		require.NoError(t, page.Add(b, encoded(b), whole))
		rows, err := page.appendRows(nil)
		require.NoError(t, err)
		require.Len(t, rows, 1)
		require.NoError(t, c.decode(rows[0].payload))
		require.Equal(t, string(b), string(rows[0].key))
		require.Equal(t, len(b), c.size)
		if require.Equal(t, whole || len(b) == 0, c.hasData()); whole {
			require.Equal(t, string(b), string(c.Value.Data))
		}
	})
}
