package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestOneKeyRenewsAllMarks(t *testing.T) {
	n := openRing(t, 1)[0]
	began := n.now().Wall
	eventually(t, func() bool {
		_, err := n.Put(t.Context(), "k", nil, backend.PutOptions{})
		require.NoError(t, err)
		for shard := range n.store.Shards() {
			if n.store.Mark(shard).HighWater <= began {
				return false
			}
		}
		return true
	}, "the marks of all shards are ahead")
}
