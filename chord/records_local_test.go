package chord

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestMayHaveRecordsBeforeTheNodeServes(t *testing.T) {
	t.Parallel()
	require.False(t, openNode(t, Config{Name: "waits", DataDir: t.TempDir(), Expect: 2}).MayHaveRecords(t.Context()))

	cfg := Config{Name: "a", DataDir: t.TempDir(), Expect: 1}
	n := openNode(t, cfg)
	waitReady(t, n)
	require.False(t, n.MayHaveRecords(t.Context()))
	require.NoError(t, n.ChangeRecords(t.Context(), []backend.TxnOp{{Verb: backend.VerbSet, Key: "state"}}))
	require.NoError(t, n.Close())
	require.True(t, openNode(t, cfg).MayHaveRecords(t.Context()))
}
