package command

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

// TestRecursiveDeleteWaitsLonger checks the timeout that is sent to the agent.
func TestRecursiveDeleteWaitsLonger(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: &scripted{}})
	asked := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			asked <- r.Header.Get("X-Chord-Timeout")
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.Close()
		require.NoError(t, handler.Close())
		require.NoError(t, store.Close())
	})
	for line, want := range map[string]time.Duration{
		"kv delete -recurse a/":              treeTimeout,
		"kv delete -recurse a/ -timeout 10s": defaultTimeout,
	} {
		var out bytes.Buffer
		args := append(strings.Fields(line), "-http-addr", server.URL)
		require.Zero(t, run(t.Context(), args, nil, &out, &out), out.String())
		got, err := time.ParseDuration(<-asked)
		require.NoError(t, err)
		require.LessOrEqual(t, got, want, line)
		require.Greater(t, got, want/4, line)
	}
}
