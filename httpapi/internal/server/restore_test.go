package server

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// restorable is a backend with records that can be saved and restored.
type restorable struct {
	*apitest.Recorder
	// begun, if not nil, is called when a restore begins.
	begun func()
	// opts are the options of the last restore.
	opts ringadmin.RestoreOptions
}

func (r *restorable) ReadInstant(ctx context.Context, do func(ringadmin.Instance) error) error {
	return (&apitest.Restorer{Backend: r.Recorder}).ReadInstant(ctx, do)
}

func (r *restorable) Restore(ctx context.Context, opts ringadmin.RestoreOptions, keys entries) (int, error) {
	r.opts = opts
	if r.begun != nil {
		r.begun()
	}
	return (&apitest.Restorer{Backend: r.Recorder}).Restore(ctx, opts, keys)
}

// restorableRing returns an agent with tokens, and its management token.
func restorableRing(t *testing.T) (n *node, root string, b *restorable) {
	n, root, _ = serveWithACLs(t, func(c *Config) {
		b = &restorable{Recorder: c.Backend.(*apitest.Recorder)}
		c.Backend = b
	})
	return n, root, b
}

// savedRing returns a snapshot with one key, and a token of the saved ring that may read it.
func savedRing(t *testing.T) (snapshot, token string) {
	n, root, _ := restorableRing(t)
	token = n.TokenFor(root, "app", `key_prefix "app/" { policy = "read" }`)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/app/password", "secret", wire.HeaderToken, root).Status)
	got := n.Send("GET", "/v1/snapshot", "", wire.HeaderToken, root)
	require.Equal(t, 200, got.Status, got.Body)
	return got.Body, token
}

func TestRestoreBringsTokensUnlessToldOtherwise(t *testing.T) {
	t.Parallel()
	snapshot, token := savedRing(t)
	for query, want := range map[string]int{
		"": 200, "?dc=dc1": 200, "?replace&tokens": 200, "?keys-only": 403, "?replace": 403, "?tokens=false": 403,
	} {
		t.Run(query, func(t *testing.T) {
			t.Parallel()
			n, root, _ := restorableRing(t)
			got := n.Send("PUT", "/v1/snapshot"+query, snapshot, wire.HeaderToken, root)
			require.Equal(t, 200, got.Status, got.Body)
			require.Equal(t, want, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, token).Status)
			require.Equal(t, 200, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, root).Status, "the ring's own token")
		})
	}
}

func TestRestoreCanIgnoreSpace(t *testing.T) {
	t.Parallel()
	snapshot, _ := savedRing(t)
	n, root, b := restorableRing(t)
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace", snapshot, wire.HeaderToken, root).Status)
	require.Equal(t, 1, b.opts.Keys)
	require.Equal(t, 200, n.Send("PUT", "/v1/snapshot?replace&ignore-space", snapshot, wire.HeaderToken, root).Status)
	require.Equal(t, ringadmin.RestoreOptions{Replace: true}, b.opts)
}

func TestRestoreParameters(t *testing.T) {
	t.Parallel()
	snapshot, _ := savedRing(t)
	n, root, _ := restorableRing(t)
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/mine", "v", wire.HeaderToken, root).Status)
	for query, want := range map[string]string{
		"?abandon": "no restore to abandon", "?replace=false": "it holds keys", "?replace=no": "Invalid ?replace", "?replace&tokens&keys-only": "Cannot specify",
	} {
		got := n.Send("PUT", "/v1/snapshot"+query, snapshot, wire.HeaderToken, root)
		require.Equal(t, 400, got.Status, query)
		require.Contains(t, got.Body, want)
		require.Equal(t, 200, n.Send("GET", "/v1/kv/mine", "", wire.HeaderToken, root).Status, query)
	}
}

// Once its whole snapshot has arrived, a restore continues even if the caller's token is deleted and the
// caller disconnects.
func TestRestoreOutlivesItsCaller(t *testing.T) {
	t.Parallel()
	snapshot, token := savedRing(t)
	n, root, b := restorableRing(t)
	admin := n.TokenFor(root, "admin", "acl = \"write\"\noperator = \"write\"")
	begun, resume := make(chan struct{}), make(chan struct{})
	b.begun = func() {
		close(begun)
		<-resume
	}
	conn := n.openRequest("PUT /v1/snapshot", admin, len(snapshot))
	_, err := io.WriteString(conn, snapshot)
	require.NoError(t, err)
	<-begun
	n.deleteToken(root, admin)
	require.NoError(t, conn.Close())
	close(resume)
	require.Eventually(t, func() bool {
		return n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, token).Status == 200
	}, 20*time.Second, 10*time.Millisecond)
}

func TestRestoreNeedsItsTokenUntilTheSnapshotHasArrived(t *testing.T) {
	t.Parallel()
	snapshot, _ := savedRing(t)
	n, root, _ := restorableRing(t)
	admin := n.TokenFor(root, "admin", "acl = \"write\"\noperator = \"write\"")
	conn := n.openRequest("PUT /v1/snapshot", admin, len(snapshot))
	require.Eventually(t, func() bool { return len(n.handler.snapshots) == 1 }, 20*time.Second, time.Millisecond)
	n.deleteToken(root, admin)
	_, err := io.WriteString(conn, snapshot)
	require.NoError(t, err)
	status, text := readAnswer(t, conn)
	require.Equal(t, 403, status, text)
	require.Equal(t, 404, n.Send("GET", "/v1/kv/app/password", "", wire.HeaderToken, root).Status)
}

// A snapshot that the ring cannot hold is rejected before anything is deleted.
func TestRestoreChecksLimitsFirst(t *testing.T) {
	t.Parallel()
	snapshot, _ := savedRing(t)
	small := memory.New(backend.Limits{MaxKeySize: 100, MaxValueSize: 5})
	t.Cleanup(func() { require.NoError(t, small.Close()) })
	n := serve(t, func(cfg *Config) { cfg.Backend = &apitest.Restorer{Backend: small} })
	c := n.client()
	_, err := c.Put(t.Context(), "mine", nil, backend.PutOptions{})
	require.NoError(t, err)
	got := n.Send("PUT", "/v1/snapshot?replace&keys-only", snapshot)
	require.ErrorIs(t, wire.ReadError(got.Header), backend.ErrTooLarge)
	require.Contains(t, got.Body, "raise max_value_size; nothing was changed")
	e, err := c.Get(t.Context(), "mine", backend.GetOptions{})
	require.NoError(t, err)
	require.NotNil(t, e)
}
