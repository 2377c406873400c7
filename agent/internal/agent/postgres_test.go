package agent

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidPostgresSettings(t *testing.T) {
	const socket = "/run/c/.s.PGSQL.5432"
	for _, test := range []struct {
		values map[string]string
		want   string
	}{
		{map[string]string{"postgres_socket": "/run/c"}, "use /run/c/.s.PGSQL.5432"},
		{map[string]string{"postgres_socket": "/run/c/"}, "use /run/c/.s.PGSQL.5432"},
		{map[string]string{"postgres_socket": "/run/c/pg.sock"}, "use /run/c/.s.PGSQL.5432"},
		{map[string]string{"postgres_socket": "c/.s.PGSQL.5432"}, "expected an absolute path"},
		{map[string]string{"postgres_socket": "/" + strings.Repeat("d", 100) + socket}, "more than 103 bytes"},
		{map[string]string{"postgres_socket": socket, "postgres_prefix": "vault"}, "ends with a slash"},
		{map[string]string{"postgres_socket": socket, "postgres_prefix": "/vault/"}, "does not begin with one"},
		{map[string]string{"postgres_socket": socket, "postgres_mirror_memory": "0"}, "expected 16MiB to 1024GiB"},
		{map[string]string{"postgres_socket": socket, "postgres_mirror_dir": os.DevNull}, "can create files"},
		{map[string]string{"postgres_socket": socket + "99"}, "use /run/c/.s.PGSQL.5432"},
		{map[string]string{"postgres_socket": "/run/c/.s.PGSQL.99999"}, "from 1 to 65535"},
		{map[string]string{"postgres_socket": socket, "postgres_prefix": strings.Repeat("a/", 40)}, "1 to 64 bytes"},
		{map[string]string{"postgres_socket": socket, "postgres_session_ttl": "2s"}, "expected 3s to 24h"},
		{map[string]string{"postgres_socket": socket, "postgres_session_ttl": "3"}, "expected 3s to 24h"},
		{map[string]string{"postgres_session_ttl": "3s"}, "requires postgres_socket"},
		{map[string]string{"postgres_prefix": "vault/"}, "requires postgres_socket"},
	} {
		_, err := Load(fromFlags(test.values), nil, Standalone)
		require.ErrorContains(t, err, test.want, "%v", test.values)
	}
	_, err := Load(fromHost(map[string]string{"postgres_socket": socket}), nil, InPlugin)
	require.ErrorContains(t, err, "only for an agent")
}

func TestPostgresSessionTTL(t *testing.T) {
	for _, test := range []struct {
		setting     string
		killable    bool
		long, short string
	}{
		{"", true, "10s", "4s"},
		{"", false, "10s", "0s"},
		{"3s", true, "10s", "3s"},
		{"3s", false, "3s", "0s"},
		{"10s", true, "10s", "0s"},
		{"30s", false, "30s", "0s"},
	} {
		values := map[string]string{"memory": "true", "postgres_socket": "/run/c/" + defaultPostgresName}
		if test.setting != "" {
			values["postgres_session_ttl"] = test.setting
		}
		c, err := Load(fromFlags(values), nil, Standalone)
		require.NoError(t, err)
		long, short := c.PostgresLocks(test.killable)
		require.Equal(t, test.long, c.PostgresStanza(long)["session_ttl"], test)
		require.Equal(t, test.short, short.String(), test)
	}
}

func TestPostgresSocketPermissions(t *testing.T) {
	top, err := os.MkdirTemp("/tmp", "") // t.TempDir can be too long for a socket.
	require.NoError(t, err)
	defer os.RemoveAll(top)
	socket := filepath.Join(top, "new", defaultPostgresName)
	c, err := Load(fromFlags(map[string]string{"memory": "true", "postgres_socket": socket}), nil, Standalone)
	require.NoError(t, err)
	l, err := c.ListenPostgres()
	require.NoError(t, err)
	defer l.Close()
	for path, want := range map[string]fs.FileMode{socket: 0o660, filepath.Dir(socket): 0o755} {
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), path)
	}

	_, err = c.ListenPostgres()
	require.ErrorContains(t, err, "another process listens")
	c.node.DataDir = top
	_, err = c.ListenPostgres()
	require.ErrorContains(t, err, "in the data directory")
}
