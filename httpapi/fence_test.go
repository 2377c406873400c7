package httpapi

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// An operator can see and drop only the fences of readable locks.
func TestFencesOfHiddenLocksStayHidden(t *testing.T) {
	n, root, changes := serveWithACLs(t, nil)
	client := func(token string) *Client {
		c, err := NewClient(ClientConfig{Addr: n.URL, Token: token})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	ctx, all := t.Context(), client(root)
	var fences []backend.FenceInfo
	for _, key := range []string{"app/lock", "hidden/lock"} {
		l, err := all.Lock(ctx, backend.LockOptions{Key: key})
		require.NoError(t, err)
		require.NoError(t, all.Fence(ctx, backend.FenceOf(l)))
		require.NoError(t, l.Unlock(ctx))
		fences = append(fences, backend.FenceInfo{Key: key, Token: l.Token()})
	}
	const app = "\n" + `key_prefix "app/" { policy = "read" }`
	reader, operator := client(n.TokenFor(root, "reader", `operator = "read"`+app)), client(n.TokenFor(root, "operator", `operator = "write"`+app))

	got, err := reader.Fences(ctx)
	require.NoError(t, err)
	require.Equal(t, fences[:1], got)
	_, err = reader.DropFence(ctx, "app/lock")
	require.Equal(t, backend.Unauthorized, backend.CodeOf(err), "%v", err)
	for _, key := range []string{"hidden/lock", "hidden/none"} {
		_, err = operator.DropFence(ctx, key)
		require.Equal(t, backend.Unauthorized, backend.CodeOf(err), "%v", err)
	}

	dropped, err := operator.DropFence(ctx, "app/lock")
	require.NoError(t, err)
	require.True(t, dropped)
	got, err = all.Fences(ctx)
	require.NoError(t, err)
	require.Equal(t, fences[1:], got)
	logged := changes()
	require.Equal(t, []string{"fence drop", "app/lock"}, []string{logged[len(logged)-1].What, logged[len(logged)-1].Key})
}

// An application that locks each job needs no operator to clean up after it.
func TestWhoeverRaisesAFenceCanDropIt(t *testing.T) {
	n, root, _ := serveWithACLs(t, nil)
	client := func(name, rules string) *Client {
		c, err := NewClient(ClientConfig{Addr: n.URL, Token: n.TokenFor(root, name, rules)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return c
	}
	worker := client("worker", `key_prefix "job/" { policy = "write" }`+"\n"+`session_prefix "" { policy = "write" }`)
	reader := client("reader", `key_prefix "job/" { policy = "read" }`)
	other := client("other", `key_prefix "other/" { policy = "write" }`)
	ctx := t.Context()
	l, err := worker.Lock(ctx, backend.LockOptions{Key: "job/1"})
	require.NoError(t, err)
	require.NoError(t, worker.Fence(ctx, backend.FenceOf(l)))
	require.NoError(t, l.Unlock(ctx))

	_, err = reader.Fences(ctx)
	require.ErrorIs(t, err, backend.ErrUnauthorized)
	listed, err := other.Fences(ctx)
	require.NoError(t, err)
	require.Empty(t, listed)
	for _, c := range []*Client{reader, other} {
		_, err = c.DropFence(ctx, "job/1")
		require.ErrorIs(t, err, backend.ErrUnauthorized)
	}

	listed, err = worker.Fences(ctx)
	require.NoError(t, err)
	require.Equal(t, []backend.FenceInfo{{Key: "job/1", Token: l.Token()}}, listed)
	dropped, err := worker.DropFence(ctx, "job/1")
	require.NoError(t, err)
	require.True(t, dropped)
}
