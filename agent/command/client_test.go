package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
)

func TestConsulAddr(t *testing.T) {
	for _, test := range []struct {
		environ []string
		warning string
	}{
		{environ: []string{"CONSUL_HTTP_ADDR=127.0.0.1:1"}, warning: "does not read CONSUL_HTTP_ADDR"},
		{environ: []string{"CONSUL_HTTP_ADDR=http://127.0.0.1:8500"}},
		{environ: []string{"CONSUL_HTTP_ADDR=127.0.0.1:1", "CHORD_ADDR=127.0.0.1:2"}},
	} {
		var stderr strings.Builder
		a := &clientFlags{streams: &streams{ctx: t.Context(), stderr: &stderr, environ: test.environ}, timeout: time.Second}
		err := a.withClient(func(*httpapi.Client) error { return nil })
		require.NoError(t, err)
		require.Contains(t, stderr.String(), test.warning)
		require.Equal(t, test.warning == "", stderr.Len() == 0)
		require.NoError(t, a.mutating().checkConsulAddr(), "a change is not refused")
	}
}

// A plugin without http_addr leaves through its socket, and keeps serving its host afterward.
func TestLeaveAtPlugin(t *testing.T) {
	agent, url, log := runAgent(t, "-name", "agent")
	waitForLog(t, log, "serving as a member")
	drained := make(chan struct{})
	go func() {
		defer close(drained)
		for log.Scan() {
		}
	}()
	defer func() {
		require.NoError(t, agent.Process.Signal(os.Interrupt))
		<-drained
		require.NoError(t, agent.Wait())
	}()
	dir := filepath.Join(t.TempDir(), strings.Repeat("long", 30))
	c, err := openHere(t, map[string]string{"name": "plugin", "seeds": gossipOf(t, url), "data_dir": dir})
	require.NoError(t, err)
	defer c.Close() // if the test fails
	require.Eventually(t, func() bool {
		ring, err := c.Ring(bounded(t))
		return err == nil && len(ring.Members) == 2 && !ring.Joint
	}, 30*time.Second, 20*time.Millisecond)

	out, err := exec.CommandContext(bounded(t), binary(t), "leave", "-data-dir", dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Contains(t, string(out), `"plugin" has left ring`)
	require.Contains(t, string(out), hostedLeaveNote)
	_, err = c.Put(bounded(t), "k", []byte("v"), backend.PutOptions{})
	require.NoError(t, err)
	e, err := c.Get(bounded(t), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Equal(t, "v", string(e.Value))

	require.NoError(t, c.Close())
	require.NoDirExists(t, filepath.Join(dir, "db"))
	require.NoFileExists(t, filepath.Join(dir, "api.sock"))
}
