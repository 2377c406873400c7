package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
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
