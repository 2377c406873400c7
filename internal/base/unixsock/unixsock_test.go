package unixsock

import (
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListen(t *testing.T) {
	long := filepath.Join(t.TempDir(), strings.Repeat("d", 200))
	require.NoError(t, os.Mkdir(long, 0o700))
	t.Chdir(t.TempDir())
	for _, path := range []string{"s", "@s", filepath.Join(long, "s")} {
		for mode, listen := range map[fs.FileMode]func(string) (net.Listener, error){0o660: Listen, 0o600: ListenOwner} {
			dead, err := listen(path)
			require.NoError(t, err)
			require.NoError(t, dead.(*listener).UnixListener.Close()) // as after SIGKILL
			l, err := listen(path)
			require.NoError(t, err)
			info, err := os.Lstat(path)
			require.NoError(t, err)
			require.Equal(t, fs.ModeSocket|mode, info.Mode())

			client, err := Dial(t.Context(), path)
			require.NoError(t, err)
			server, err := l.Accept()
			require.NoError(t, err)
			require.Equal(t, fmt.Sprintf("unix:uid=%d", os.Geteuid()), server.RemoteAddr().String())
			require.Equal(t, mode == 0o600, server.LocalAddr().(addr).OwnerOnly())
			_, err = Listen(path)
			require.ErrorContains(t, err, "another process listens")

			for _, c := range []io.Closer{client, server, l} {
				require.NoError(t, c.Close())
			}
			_, err = Dial(t.Context(), path)
			require.ErrorIs(t, err, fs.ErrNotExist)
		}
	}
}

func TestOtherFilesRemain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	_, err := Listen(path)
	require.ErrorContains(t, err, "is not a socket")

	first, err := ListenOwner(path)
	require.NoError(t, err)
	second, err := ListenOwner(path)
	require.NoError(t, err)
	require.NoError(t, first.Close())
	require.FileExists(t, path, "it is the second listener's socket")
	require.NoError(t, second.Close())
}

func TestAdmits(t *testing.T) {
	owners, shared := &listener{addr: addr{ownerOnly: true}, owner: 1000}, &listener{owner: 1000}
	for uid, want := range map[int]bool{0: true, 1000: true, 1001: false} {
		require.Equal(t, want, owners.admits(uid), uid)
		require.True(t, shared.admits(uid), uid)
	}
}

func TestExcludes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	require.False(t, Excludes(path, os.Geteuid()+1), "the file does not exist")
	l, err := ListenOwner(path)
	require.NoError(t, err)
	defer l.Close()
	for uid, want := range map[int]bool{0: false, os.Geteuid(): false, os.Geteuid() + 1: true} {
		require.Equal(t, want, Excludes(path, uid), uid)
	}
}
