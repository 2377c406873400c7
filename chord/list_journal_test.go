package chord

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// Only a get finds the journal of a host's adapter.
func TestJournalIsHidden(t *testing.T) {
	t.Parallel()
	n, err := Open(Config{Name: "m", Memory: true, Expect: 1, GossipAddr: "127.0.0.1:0", MeshAddr: "127.0.0.1:0"})
	require.NoError(t, err)
	defer n.Close()
	ctx, want := t.Context(), []string{"a", "\U0010FFFFz"}
	first, err := n.Changes(ctx, backend.ChangesQuery{})
	require.NoError(t, err)
	require.NoError(t, backend.Update(ctx, n, map[string][]byte{want[0]: nil, want[1]: nil, hostkeys.Journal + "1": nil, hostkeys.Journal + "head": nil}))
	e, err := n.Get(ctx, hostkeys.Journal+"head", backend.GetOptions{})
	require.NoError(t, err)
	require.NotNil(t, e)

	tx, err := n.Begin(ctx, backend.TxOptions{})
	require.NoError(t, err)
	defer tx.Rollback(ctx)
	for _, q := range []backend.ListQuery{{}, {Separator: "/"}, {Limit: 3, Values: true}} {
		for _, list := range []func(context.Context, backend.ListQuery) (*backend.ListResult, error){n.List, tx.List} {
			r, err := list(ctx, q)
			require.NoError(t, err)
			require.Equal(t, want, r.Names())
			require.False(t, r.More)
		}
	}
	tree, err := n.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbGetTree}})
	require.NoError(t, err)
	require.Len(t, tree.Results, len(want))
	changes, err := n.Changes(ctx, backend.ChangesQuery{Cursor: first.Cursor})
	require.NoError(t, err)
	require.Equal(t, want, changes.Keys)
	var saved []string
	require.NoError(t, n.ReadInstant(ctx, func(at ringadmin.Instance) error {
		return at.Each("", true, func(e *ringadmin.InstantEntry) error {
			saved = append(saved, e.Key)
			return nil
		})
	}))
	require.Equal(t, want, saved)
}
