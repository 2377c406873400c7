package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Agents of earlier versions answer 404, as other servers do.
func TestChangesAtAServerWithoutTheRoute(t *testing.T) {
	for limits, want := range map[string]error{
		`{"max_key_size":2048,"max_value_size":524288,"capabilities":55}`: backend.ErrUnsupported,
		"<html>": backend.ErrInternal,
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/v1/chord/limits", func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, limits) })
		server := httptest.NewServer(mux)
		t.Cleanup(server.Close)
		c, err := NewClient(ClientConfig{Addr: server.URL})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })

		require.False(t, backend.CapabilitiesOf(c).Has(backend.CanReportChanges))
		_, err = c.Changes(t.Context(), backend.ChangesQuery{})
		require.ErrorIs(t, err, want)
	}
}

func TestFollowPollsWhileAllConnectionsWait(t *testing.T) {
	c := serve(t, nil).client()
	c.waits.Store(admission.MaxLockWaits)
	_, err := sessionClient{c}.Watch(t.Context(), backend.WatchQuery{Key: "lock"})
	require.ErrorIs(t, err, backend.ErrNotReady, "locks leave the other connections alone")

	c.waits.Store(maxWatching)
	first, err := c.Changes(t.Context(), backend.ChangesQuery{})
	require.NoError(t, err)
	_, err = c.Changes(t.Context(), backend.ChangesQuery{Cursor: first.Cursor, Wait: backend.MaxChangesWait})
	require.ErrorIs(t, err, backend.ErrNotReady)
	for changes, err := range backend.Follow(t.Context(), c, "") {
		require.NoError(t, err)
		if changes["k"] != nil {
			break
		}
		_, err = c.Put(t.Context(), "k", nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	require.EqualValues(t, maxWatching, c.waits.Load())
}
