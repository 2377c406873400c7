package plugin_test

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/proto"
)

// useSocketDir makes plugins create their sockets in a new directory, and returns it.
func useSocketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long for a socket path.
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	t.Setenv("TMPDIR", dir)
	return dir
}

// connectedSocket returns the path of the only socket under dir that has accepted a connection.
func connectedSocket(t *testing.T, dir string) string {
	table, err := os.ReadFile("/proc/net/unix")
	require.NoError(t, err)
	paths := map[string]bool{} // A line may appear twice while other processes open sockets.
	var path string
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) == 8 && f[5] == "03" && strings.HasPrefix(f[7], dir+"/") {
			path, paths[f[7]] = f[7], true
		}
	}
	require.Len(t, paths, 1)
	return path
}

func TestSocketServesOnlyItsHost(t *testing.T) {
	dir := useSocketDir(t)
	c := open(t, nil)
	path := connectedSocket(t, dir)

	for _, creds := range []credentials.TransportCredentials{insecure.NewCredentials(), credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})} {
		conn, err := grpc.NewClient("unix://"+path, grpc.WithTransportCredentials(creds))
		require.NoError(t, err)
		_, err = proto.NewBackendClient(conn).Put(t.Context(), &proto.PutRequest{Key: []byte("k")})
		require.Equal(t, codes.Unavailable, status.Code(err), "%v", err)
		require.NoError(t, conn.Close())
	}
	e, err := c.Get(t.Context(), "k", backend.GetOptions{})
	require.NoError(t, err)
	require.Nil(t, e)
}

func TestSocketAvoidsUnusableTMPDIR(t *testing.T) {
	dir := useSocketDir(t)
	long := dir + "/" + strings.Repeat("x", 80)
	require.NoError(t, os.Mkdir(long, 0o700))
	for _, unusable := range []string{long, dir + "/missing"} {
		t.Setenv("TMPDIR", unusable)
		open(t, nil)
	}
	t.Setenv("PLUGIN_UNIX_SOCKET_DIR", dir)
	open(t, nil)
	connectedSocket(t, dir)
}
