package agent

import (
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

// TestSocketHasNoTLS checks that the certificate of the metrics port does not apply to a unix socket, where no
// client uses TLS.
func TestSocketHasNoTLS(t *testing.T) {
	i := newIssuer(t)
	i.issue(t, 7, year, nil)
	settings := map[string]string{
		"http_addr":     "unix://" + filepath.Join(t.TempDir(), "http.sock"),
		"http_tls_cert": filepath.Join(i.dir, "cert.pem"), "http_tls_key": filepath.Join(i.dir, "key.pem"),
	}
	t.Run("without a metrics port", func(t *testing.T) {
		_, err := Load(fromHost(settings), nil, InPlugin)
		require.ErrorContains(t, err, "http_addr is a unix socket, which does not use TLS")
	})

	settings["metrics_addr"] = "127.0.0.1:0"
	n := openEmbedded(t, settings)
	client, err := httpapi.NewClient(httpapi.ClientConfig{Addr: settings["http_addr"]})
	require.NoError(t, err)
	defer client.Close()
	_, err = client.Status(t.Context())
	require.NoError(t, err)
	require.Equal(t, "unix", n.Scheme())
}

// TestSocketInLinkedDataDir checks that http_addr cannot name the owner's socket through a symbolic link. Its
// clients would have every permission.
func TestSocketInLinkedDataDir(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	require.NoError(t, os.Symlink(dir, link))
	first, err := OpenForHost(t.Context(), map[string]string{"data_dir": dir}, nil, Embedded, hclog.NewNullLogger(), "test")
	require.NoError(t, err)
	require.NoError(t, first.Close())
	for dataDir, socketDir := range map[string]string{dir: link, link: dir} {
		n, err := OpenForHost(t.Context(), map[string]string{"data_dir": dataDir, "http_addr": SocketAddr(socketDir)}, nil, Embedded, hclog.NewNullLogger(), "test")
		if err == nil {
			require.NoError(t, n.Close())
		}
		require.ErrorContains(t, err, "the path is in the data directory")
	}
}

func TestSocketGroup(t *testing.T) {
	gid := os.Getgid()
	if groups, _ := os.Getgroups(); os.Getuid() == 0 {
		gid++
	} else if len(groups) > 0 {
		gid = groups[len(groups)-1]
	}
	path := filepath.Join(t.TempDir(), "http.sock")
	c, err := Load(fromHost(map[string]string{"memory": "true", "http_addr": "unix://" + path, "http_socket_group": strconv.Itoa(gid)}), nil, InPlugin)
	require.NoError(t, err)
	l, err := c.listenHTTP()
	require.NoError(t, err)
	info, err := os.Stat(path)
	require.NoError(t, err)
	require.EqualValues(t, gid, info.Sys().(*syscall.Stat_t).Gid)
	require.NoError(t, l.Close())

	c.httpSocketGroup = "no-such-group"
	_, err = c.listenHTTP()
	require.ErrorContains(t, err, `cannot find the group "no-such-group"`)
	require.NoFileExists(t, path)
	_, err = Load(fromHost(map[string]string{"http_socket_group": "1"}), nil, InPlugin)
	require.ErrorContains(t, err, "requires a unix socket")
}
