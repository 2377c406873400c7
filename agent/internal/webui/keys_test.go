package webui

import (
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestKeysOfAnActiveServerStayAsTheyAre(t *testing.T) {
	b, ctx := open(t, three{}), t.Context()
	api := b.api("")
	index, err := api.Put(ctx, "logical/a", []byte("old"), backend.PutOptions{})
	require.NoError(t, err)
	session, err := api.CreateSession(ctx, backend.SessionOptions{})
	require.NoError(t, err)
	_, err = api.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbLock, Key: hostkeys.ActiveLock, Session: session.ID}})
	require.NoError(t, err)

	const refusal = "an active Vault or OpenBao server"
	cas := strconv.FormatUint(index, 10)
	require.Contains(t, b.post("/ui/keys?key=logical/a", 409, "do", "save", "cas", cas, "value", "new"), refusal)
	require.Contains(t, b.post("/ui/keys?key=logical/a", 409, "do", "delete", "cas", cas), refusal)
	require.Contains(t, b.post("/ui/keys?under=logical/", 409, "do", "folder", "confirm", "logical/"), refusal)
	entry, err := api.Get(ctx, "logical/a", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, index, entry.ModifyIndex)

	b.post("/ui/keys?key=app/a", 200, "do", "save", "cas", "0", "value", "new")
	require.NoError(t, api.DestroySession(ctx, session.ID))
	b.post("/ui/keys?key=logical/a", 200, "do", "delete", "cas", cas)
}
