package httpapi

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

func TestSnapshot(t *testing.T) {
	var w *apitest.Restorer
	n := serve(t, func(cfg *Config) { w = &apitest.Restorer{Backend: cfg.Backend}; cfg.Backend = w })
	c, ctx := n.client(), t.Context()
	for _, key := range []string{"a/1", "a/2", "b"} {
		value := make([]byte, 200_000) // incompressible
		rand.NewChaCha8([32]byte{1}).Read(value)
		_, err := c.Put(ctx, key, value, backend.PutOptions{})
		require.NoError(t, err)
	}
	take := func(q SnapshotQuery) ([]byte, error) {
		from, err := c.Snapshot(ctx, q)
		require.NoError(t, err)
		defer from.Close()
		return io.ReadAll(from)
	}
	all, err := take(SnapshotQuery{})
	require.NoError(t, err)
	part, err := take(SnapshotQuery{Part: true, Prefix: "a/", All: true})
	require.NoError(t, err)
	got := n.Send("GET", "/v1/snapshot?stale", "")
	require.NotEmpty(t, got.Header.Get("X-Consul-Index"))
	require.Equal(t, 200, n.Send("HEAD", "/v1/snapshot", "").Status)

	_, err = c.Restore(ctx, RestoreRequest{Snapshot: bytes.NewReader(all)})
	require.ErrorContains(t, err, "it holds keys")
	flipped := bytes.Clone(all)
	flipped[len(flipped)/2] ^= 1
	for text, want := range map[string]string{
		string(flipped): "damaged", string(all[:len(all)-9]): "damaged", "": "damaged", "x": "not a gzip file", string(part): "has only keys that begin with \"a/\"",
	} {
		_, err = c.Restore(ctx, RestoreRequest{Snapshot: strings.NewReader(text), Replace: true})
		require.ErrorContains(t, err, want)
		require.Equal(t, backend.Invalid, backend.CodeOf(err), "%v", err)
	}
	page, err := c.List(ctx, backend.ListQuery{})
	require.NoError(t, err)
	require.Len(t, page.Items, 3, "a failed restore must not delete anything")
	done, err := c.Restore(ctx, RestoreRequest{Snapshot: bytes.NewReader(all), Replace: true})
	require.NoError(t, err)
	require.Equal(t, &Restored{Keys: 3}, done)
	done, err = c.Restore(ctx, RestoreRequest{Replace: true})
	require.NoError(t, err)
	require.Equal(t, &Restored{}, done)

	// An aborted snapshot does not look complete.
	_, err = c.Restore(ctx, RestoreRequest{Snapshot: bytes.NewReader(all)})
	require.NoError(t, err)
	w.ReadErr = errors.New("gone")
	cut, err := take(SnapshotQuery{})
	if err == nil {
		_, err = snapfile.Read(bytes.NewReader(cut), nil, nil)
	}
	require.Error(t, err)

	_, err = serve(t, nil).client().Snapshot(ctx, SnapshotQuery{})
	require.ErrorContains(t, err, "has no snapshots")
}

func TestNamesOfMissedMembersSurviveTheHeader(t *testing.T) {
	names := []string{"db-1", "rack 2, slot 50%", "zürich+"}
	require.Equal(t, names, (&Restored{missed: wire.EncodeNames(names)}).MissedMembers())
	require.Empty(t, (&Restored{}).MissedMembers())
}
