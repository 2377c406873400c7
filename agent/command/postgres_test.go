package command

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

// TestOperatorsSeeTheServer runs a server on a client node, and looks for it there and at the ring's member.
func TestOperatorsSeeTheServer(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("/tmp", "") // t.TempDir can be too long for a socket.
	require.NoError(t, err)
	defer os.RemoveAll(dir)
	start := func(args ...string) string {
		process, url, _ := runAgent(t, append(args, "-log-level", "off")...)
		t.Cleanup(func() {
			_ = process.Process.Signal(syscall.SIGKILL)
			_ = process.Wait()
		})
		return url
	}
	member := start()
	sidecar := start("-name", "sidecar", "-role", "client", "-seeds", gossipOf(t, member),
		"-postgres-socket", filepath.Join(dir, ".s.PGSQL.5432"), "-postgres-prefix", "prod/")

	shows := func(output func() []byte, pattern string) {
		t.Helper()
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			assert.Regexp(t, pattern, string(output()))
		}, time.Minute, 100*time.Millisecond)
	}
	status := func(url string) func() []byte {
		return func() []byte {
			out, _ := exec.CommandContext(t.Context(), binary(t), "status", "-http-addr", url).CombinedOutput()
			return out
		}
	}
	page := func(url string) func() []byte {
		return func() []byte {
			resp, err := http.Get(url)
			if err != nil {
				return nil
			}
			defer resp.Body.Close()
			body, _ := io.ReadAll(resp.Body)
			return body
		}
	}
	defer http.DefaultClient.CloseIdleConnections()
	metrics := page(sidecar + "/v1/agent/metrics?format=prometheus")
	shows(status(sidecar), `server +none is connected to `+regexp.QuoteMeta(dir))
	shows(metrics, `chord_host_active 0`)

	host, err := pghost.Open(t.Context(), pghost.Config{Product: hostsql.OpenBao, URL: "host=" + dir + " port=5432"})
	require.NoError(t, err)
	defer host.Close()
	lock := host.NewLock("core/lock", "")
	_, err = lock.Lock(t.Context())
	require.NoError(t, err)
	shows(status(sidecar), fmt.Sprintf(`server +OpenBao \(process %d\) is active`, os.Getpid()))
	shows(metrics, `chord_host_active 1`)
	shows(status(member), `active server +OpenBao at sidecar for prod/`)
	shows(page(member+"/ui/"), `Active server: OpenBao at sidecar for prod/\.`)

	require.NoError(t, lock.Unlock(t.Context()))
	shows(status(member), `active server +none for prod/`)
	_, err = host.DB.ExecContext(t.Context(), "VACUUM")
	require.Error(t, err)
	shows(status(sidecar), `! the server on postgres_socket has sent an unknown statement`)
}
