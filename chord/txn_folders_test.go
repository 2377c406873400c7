package chord

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// Repeated listings and pages add neither to the keys that a transaction has read, nor to its conflicts.
func TestTransactionListsFoldersRepeatedly(t *testing.T) {
	ringtest.Virtual(t, func(t *testing.T) {
		n, ctx := openRing(t, 1)[0], t.Context()
		a, b := numberedKeys("p/a/", 400), numberedKeys("p/b/", 400)
		for keys := range slices.Chunk(slices.Concat(a, b, []string{"p/c/key"}), backend.MaxTxnOps) {
			_, err := n.Txn(ctx, setOps("v", keys...))
			require.NoError(t, err)
		}
		tx, err := n.Begin(ctx, backend.TxOptions{})
		require.NoError(t, err)
		require.NoError(t, tx.Delete(ctx, a[0], backend.DeleteOptions{}))
		require.NoError(t, tx.Delete(ctx, b[0], backend.DeleteOptions{}))
		for range 250 {
			page, err := tx.List(ctx, backend.ListQuery{Prefix: "p/", Separator: "/"})
			require.NoError(t, err)
			require.Len(t, page.Items, 3)
		}
		for _, after := range a[:20] {
			_, err := tx.List(ctx, backend.ListQuery{Prefix: "p/a/", Separator: "/", After: after, Limit: 1})
			require.NoError(t, err)
		}
		put(t, n, "p/c/key", "changed")
		require.NoError(t, tx.Commit(ctx))
	})
}
