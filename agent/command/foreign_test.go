package command

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestForeignServer checks that no command modifies a server that is not a chord-plugin agent. Consul uses
// the same default port, and would accept most of the requests.
func TestForeignServer(t *testing.T) {
	var changes []string
	consul := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			changes = append(changes, r.Method+" "+r.URL.Path)
		}
		w.Header().Set("X-Consul-Index", "7")
		switch {
		case r.URL.Path == "/v1/agent/self":
			_, _ = w.Write([]byte(`{"Config":{"NodeName":"n"},"Member":{"Name":"n"}}`)) // the client notices a failed write
		case strings.HasPrefix(r.URL.Path, "/v1/chord/"), strings.HasPrefix(r.URL.Path, "/v1/ring"):
			http.NotFound(w, r)
		default:
			_, _ = w.Write([]byte(`true`))
		}
	}))
	t.Cleanup(consul.Close)
	file := filepath.Join(t.TempDir(), "keys.json")
	require.NoError(t, os.WriteFile(file, []byte(`[{"key":"a","value":"","flags":0}]`), 0o600))
	for _, line := range []string{
		"kv put k v", "kv delete k", "kv delete -recurse k", "txn", "session create", "session destroy s", "session renew s",
		"lock k -- true", "lock -value v k -- true", "import consul-export " + file, "leave", "remove n", "remove -force -yes n", "verify -repair", "compact",
	} {
		var stdout, stderr bytes.Buffer
		args := append(strings.Fields(line), "-http-addr", consul.URL)
		if before, after, ok := strings.Cut(line, " -- "); ok {
			args = append(append(strings.Fields(before), "-http-addr", consul.URL, "--"), after)
		}
		code := run(t.Context(), args, strings.NewReader(`[{"verb":"set","key":"k","value":"v"}]`), &stdout, &stderr)
		require.Equal(t, exitFailed, code, "%s: %s", line, stderr.String())
		require.Empty(t, changes, line)
	}
}
