package list

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
)

// A member that cannot tell what has changed since a counter must say so. Otherwise the caller keeps a stale listing.
func TestChangesSinceUnknownCounter(t *testing.T) {
	n := openRing(t, 1)[0]
	before := n.Core.Store.Counter()
	n.Put(t, "k", "v")
	epoch := n.Core.State().Placement.Configuration().Epoch
	for since, known := range map[uint64]bool{before: true, before - 1<<20: false, before + 1<<20: false} {
		reply, err := n.list.OnChanges(t.Context(), &listing.ChangesRequest{Epoch: epoch, Since: since})
		require.NoError(t, err)
		require.Equal(t, known, reply.OK, "since %d, in a boot that had reached %d", since, before)
	}
}
