package membership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A node that owns no keys may skip an epoch that its shards already entered in an attempt that timed out.
// The node and its shards must still agree on the term, or the shards reject every operation.
func TestTermAfterInterruptedEnter(t *testing.T) {
	t.Parallel()
	nodes, ctx := ringtest.Open(t, ringtest.Options{Members: 1, Clients: 1}, attach), ringtest.Within(t, 3*ringtest.Timeout)
	member, client := nodes[0], nodes[1]
	advance := func() *ring.Configuration {
		cur := member.Core.State().Placement.Configuration()
		require.NoError(t, member.membership.ProposeRestore(cur, ""))
		next := member.Core.State().Placement.Configuration()
		require.Equal(t, cur.Epoch+1, next.Epoch)
		return next
	}
	e := &enterEnv{reconfigurer: client.membership, ctx: ctx}
	e.Reconfigure(advance())
	require.NoError(t, reconfig.Enter(e, []*ring.Configuration{advance()}))
	client.Put(t, "k", "v")
}
