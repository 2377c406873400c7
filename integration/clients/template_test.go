package clients

import (
	"bytes"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
	"github.com/chord-plugin/chord-plugin/internal/testutil/testbinary"
)

// page is a template with consul-template's commonly used key functions.
const page = `name {{ key "app/name" }}, port {{ keyOrDefault "app/port" "80" }}
{{ range ls "app/db" }}{{ .Key }}={{ .Value }};{{ end }}
{{ range tree "app" }}{{ .Key }};{{ end }}
`

// TestConsulTemplate checks that consul-template keeps a file up to date with the keys, even across a
// restart of its agent.
func TestConsulTemplate(t *testing.T) {
	dir := t.TempDir()
	ring, err := cluster.New(cluster.Config{Binary: agentBinary, Dir: dir, Members: 1, Patience: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	require.NoError(t, ring.Start(t.Context()))
	agent := ring.Members[0]

	source, file := filepath.Join(dir, "page.tpl"), filepath.Join(dir, "page")
	require.NoError(t, os.WriteFile(source, []byte(page), 0o600))
	var output bytes.Buffer
	program, err := process.Start(process.Config{
		Path: testbinary.Program(t, "github.com/hashicorp/consul-template"), Out: &output, Env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir},
		Args: []string{"-consul-addr", agent.HTTPAddr, "-consul-retry-max-backoff", "1s", "-template", source + ":" + file},
	})
	require.NoError(t, err)
	stop := func() error {
		if err := program.Signal(syscall.SIGINT); err != nil {
			return err
		}
		return program.Await(20 * time.Second)
	}
	t.Cleanup(func() { require.NoError(t, stop()) })

	put := func(key, value string) {
		t.Helper()
		c, err := agent.Client()
		require.NoError(t, err)
		_, err = c.Put(t.Context(), key, []byte(value), backend.PutOptions{})
		require.NoError(t, err)
	}
	shows := func(want string) {
		t.Helper()
		var text []byte
		for deadline := time.Now().Add(time.Minute); string(text) != want; time.Sleep(20 * time.Millisecond) {
			if time.Now().After(deadline) {
				require.NoError(t, stop())
				require.Equal(t, want, string(text), "%s", output.String())
			}
			text, _ = os.ReadFile(file) // the file appears once all keys exist
		}
	}
	put("app/db/host", "here")
	put("app/name", "first")
	shows("name first, port 80\nhost=here;\ndb/host;name;\n")
	put("app/port", "8080")
	put("app/db/user", "me")
	shows("name first, port 8080\nhost=here;user=me;\ndb/host;db/user;name;port;\n")

	require.NoError(t, agent.Stop())
	require.NoError(t, agent.Restart(t.Context()))
	put("app/name", "second")
	shows("name second, port 8080\nhost=here;user=me;\ndb/host;db/user;name;port;\n")
}
