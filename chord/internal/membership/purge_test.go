package membership

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// A cell that stays at a former owner comes back if that member owns the key again. That would also revive a session
// or a transaction that has ended.
func TestPurgeDropsInternalKeys(t *testing.T) {
	n := openRing(t, 1)[0]
	txn := register.TxnID{Start: register.Ballot{Time: 1, Node: 1}}
	keys := []string{"k", register.SessionKey("session"), register.FenceKey("lock"), txn.Key(), txn.PartKey(0)}
	n.Fill(t, keys)
	require.NoError(t, n.Core.AwaitDurable(t.Context()))

	next := *n.Core.State().Placement.Configuration()
	next.Epoch++
	next.New = ringtest.Configuration(1).New // another member owns everything
	e := &enterEnv{reconfigurer: n.membership, ctx: t.Context()}
	e.Reconfigure(&next)
	n.membership.purge(n.Core.NewState(&next))
	for _, key := range keys {
		require.Zero(t, ringtest.Held(t, n.Core, key), "%q", key)
	}
}
