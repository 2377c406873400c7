package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

func TestFindPluginInMemory(t *testing.T) {
	parent := t.TempDir()
	newDir := func() string {
		dir, err := os.MkdirTemp(parent, unixsock.PluginDirPrefix)
		require.NoError(t, err)
		return dir
	}
	startPlugin := func() string {
		dir := newDir()
		l, err := unixsock.ListenOwner(filepath.Join(dir, "api.sock"))
		require.NoError(t, err)
		t.Cleanup(func() { l.Close() })
		return dir
	}
	onDefault := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "{}") }))
	defer onDefault.Close()
	defaultAddr := onDefault.Listener.Addr().String()
	find := func(inHost bool) (_ target, announced string, _ error) {
		var stderr strings.Builder
		s := &streams{
			ctx: t.Context(), stderr: &stderr, environ: []string{"CHORD_DATA_DIR=" + t.TempDir()},
			inHost: inHost, pluginParents: []string{"", parent},
		}
		found, err := (&clientFlags{streams: s, timeout: time.Minute, defaultAddr: defaultAddr}).findTarget()
		return found, stderr.String(), err
	}
	require.NoError(t, os.WriteFile(filepath.Join(newDir(), "api.sock"), nil, 0o600)) // left by a killed host
	require.NoError(t, os.Chmod(startPlugin(), 0o777))
	first := startPlugin()

	found, announced, err := find(true)
	require.NoError(t, err)
	require.Equal(t, defaultAddr, found.addr, "an agent comes first")
	require.Contains(t, announced, "-data-dir "+first)

	onDefault.Close()
	found, announced, err = find(true)
	require.NoError(t, err)
	require.Equal(t, agent.SocketAddr(first), found.addr)
	require.Contains(t, announced, "-data-dir "+first)

	found, _, err = find(false)
	require.NoError(t, err)
	require.Equal(t, defaultAddr, found.addr, "the command may be meant for an agent that is down")
	require.Contains(t, found.from, "-data-dir "+first)

	second := startPlugin()
	_, _, err = find(true)
	require.ErrorContains(t, err, "-data-dir "+first)
	require.ErrorContains(t, err, "-data-dir "+second)
}
