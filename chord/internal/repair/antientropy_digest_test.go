package repair

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/antientropy"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// The responder picks the end of the range, and the requester computes the same digest over it.
func TestDigestOfARange(t *testing.T) {
	nodes := openRing(t, 2)
	keys := ringtest.Keys("d/", 25)
	nodes[0].Fill(t, keys)
	awaitInSync(t, nodes, keys)
	a, b := nodes[0], nodes[1]
	ctx := ringtest.Within(t, ringtest.Timeout)
	c := a.repair.NewComparison(ctx, b.Core.ID)
	var ends []string
	for after, more := "", true; more; {
		reply, err := b.repair.onDigest(ctx, &DigestRequest{Epoch: 1, For: a.Core.ID.Bytes(), After: after, Limit: 10})
		require.NoError(t, err)
		upTo := ""
		if reply.More {
			upTo = reply.Next
		}
		mine := func(upTo string) []byte {
			page, err := c.Mine(antientropy.Query{After: after, UpTo: upTo})
			require.NoError(t, err)
			require.False(t, page.More)
			d := antientropy.NewDigest()
			d.Add(page.Notes)
			return d.Sum()
		}
		require.Equal(t, mine(upTo), reply.Hash)
		if reply.More {
			require.NotEqual(t, mine("d/00001"), reply.Hash)
		}
		ends = append(ends, reply.Next)
		after, more = reply.Next, reply.More
	}
	require.Equal(t, []string{"d/00009", "d/00019", "d/00024"}, ends)
}

// A member rejects a digest request from another epoch, and any request before it has purged the keys that
// it no longer owns.
func TestDigestIsRefused(t *testing.T) {
	nodes := openRing(t, 2)
	ask := func(epoch uint64) error {
		_, err := nodes[0].repair.onDigest(t.Context(), &DigestRequest{Epoch: epoch, For: nodes[1].Core.ID.Bytes()})
		return err
	}
	ringtest.Eventually(t, func() bool { return ask(1) == nil }, "the request keeps failing: %v", ask(1))
	require.ErrorIs(t, ask(2), &mesh.RemoteError{Code: core.CodeStaleEpoch})
	c := nodes[0].Core
	c.SetState(c.NewState(c.State().Placement.Configuration())) // not purged yet
	require.ErrorIs(t, ask(1), &mesh.RemoteError{Code: core.CodeNotReady})
}
