package command

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/activeserver"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// serveIntercepted returns the URL of an agent of store. intercept sees each read of a lock or a session, and reports
// whether it has answered.
func serveIntercepted(t *testing.T, store *memory.Store, intercept func(http.ResponseWriter, *http.Request) bool) string {
	handler := httpapi.New(httpapi.Config{Backend: store, Admin: &scripted{}})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		searches := strings.Contains(path, "lock") || strings.HasPrefix(path, "/v1/session/")
		if searches && intercept(w, r) {
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.Close()
		require.NoError(t, handler.Close())
		require.NoError(t, store.Close())
	})
	return server.URL
}

// deleteThrough runs a recursive delete at such an agent, and returns its output.
func deleteThrough(t *testing.T, store *memory.Store, intercept func(http.ResponseWriter, *http.Request) bool) string {
	var out bytes.Buffer
	args := []string{"kv", "delete", "-recurse", "-yes", "prod/logical/", "-timeout", "3s", "-http-addr", serveIntercepted(t, store, intercept)}
	require.Zero(t, run(t.Context(), args, nil, &out, &out), out.String())
	require.Contains(t, out.String(), "deleted 0 keys")
	return out.String()
}

func TestFailedHostSearchNeedsAConfirmation(t *testing.T) {
	url := serveIntercepted(t, memory.New(backend.DefaultLimits()), func(w http.ResponseWriter, _ *http.Request) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	var out bytes.Buffer
	require.NotZero(t, run(t.Context(), []string{"kv", "put", "core/keyring", "v", "-http-addr", url}, nil, &out, &out))
	require.Contains(t, out.String(), "nothing was changed; add -yes")
}

func TestFailedHostSearchStopsNothingWithYes(t *testing.T) {
	for name, tc := range map[string]struct {
		status int // 0 for no answer
		warns  bool
	}{
		"no answer":      {0, true},
		"no quorum":      {http.StatusServiceUnavailable, true},
		"no permission":  {http.StatusForbidden, false},
		"an older agent": {http.StatusNotFound, false},
	} {
		t.Run(name, func(t *testing.T) {
			store := memory.New(backend.DefaultLimits())
			out := deleteThrough(t, store, func(w http.ResponseWriter, r *http.Request) bool {
				if tc.status == 0 {
					<-r.Context().Done()
					return true
				}
				w.WriteHeader(tc.status)
				return true
			})
			require.Equal(t, tc.warns, strings.Contains(out, uncheckedHostWarning), out)
		})
	}
}

func TestHostSearchIsBoundedAndBeginsWithVault(t *testing.T) {
	store := memory.New(backend.DefaultLimits())
	for range 20 * activeserver.MaxSearched {
		_, err := store.CreateSession(t.Context(), backend.SessionOptions{Name: "worker"})
		require.NoError(t, err)
	}
	vault, err := store.CreateSession(t.Context(), backend.SessionOptions{Name: hostkeys.ConsulSessionName})
	require.NoError(t, err)
	var requests atomic.Int64
	out := deleteThrough(t, store, func(w http.ResponseWriter, r *http.Request) bool {
		requests.Add(1)
		if r.URL.Path != "/v1/chord/locks/"+vault.ID {
			return false
		}
		_, _ = w.Write([]byte(`{"Items":[{"Name":"prod/core/lock"}]}`)) // the output shows a failure
		return true
	})
	require.Contains(t, out, `a session holds "prod/core/lock"`)
	require.EqualValues(t, 2*(activeserver.MaxSearched+2)+1, requests.Load(),
		"a key, the list of sessions and their locks, before and after the change, and the end of the term")
}
