//go:build postgres

package openbao

import (
	"context"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/cluster"
	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

const (
	// postgresUser runs PostgreSQL when the tests run as root, which it refuses.
	postgresUser = "postgres"
	// serverTimeout only ends a hang.
	serverTimeout = time.Minute
)

// A database starts an empty storage, and returns the connection_url of each of two hosts.
type database func(t *testing.T) (urls [2]string)

// onBoth runs a test against the agents' sockets, and against PostgreSQL.
func onBoth(t *testing.T, test func(t *testing.T, urls [2]string)) {
	t.Parallel()
	for name, start := range map[string]database{"socket": startSockets, "PostgreSQL": startPostgreSQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

// socketDir returns a directory with a path that is short enough for a socket. Only its owner could enter t.TempDir.
func socketDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "pg-")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

// startSockets starts a ring of two agents.
func startSockets(t *testing.T) (urls [2]string) {
	ring, err := cluster.New(cluster.Config{Binary: ringPlugin, Dir: t.TempDir(), Members: len(urls)})
	require.NoError(t, err)
	var sockets []string
	for i, m := range ring.Members {
		dir := socketDir(t)
		sockets = append(sockets, filepath.Join(dir, ".s.PGSQL.5432"))
		m.ExtraArgs = []string{"-postgres-socket", sockets[i], "-postgres-prefix", "bao/"}
		urls[i] = "host=" + dir + " port=5432"
	}
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	require.NoError(t, ring.Start(t.Context()))
	for _, socket := range sockets {
		await(t, socket, func(context.Context) error {
			_, err := os.Stat(socket)
			return err
		})
	}
	return urls
}

// startPostgreSQL starts a server that listens only on a Unix socket.
func startPostgreSQL(t *testing.T) (urls [2]string) {
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // The pattern is valid.
	require.NotEmpty(t, installed, "PostgreSQL is not installed; run make postgres-test")
	programs, dir := installed[len(installed)-1], socketDir(t)
	data := filepath.Join(dir, "data")
	as := unprivileged(t, dir)
	command := func(program string, args ...string) []string {
		return append(append(as[:len(as):len(as)], filepath.Join(programs, program)), args...)
	}

	args := command("initdb", "-D", data, "-U", postgresUser, "--auth=trust", "--no-sync", "--no-locale", "-E", "UTF8")
	out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	require.NoError(t, err, "%s", out)

	log, err := process.OpenLog(filepath.Join(t.TempDir(), "postgres.log"))
	require.NoError(t, err)
	args = command("postgres", "-D", data, "-k", dir, "-p", "5432", "-h", "", "-F", "-N", "300")
	server, err := process.Start(process.Config{
		Path: args[0], Args: args[1:], Env: process.MinimalEnv(dir), Out: log, Children: true,
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log.Tail(20))
		}
		// Unlike a kill, an immediate shutdown frees the shared memory.
		require.NoError(t, server.Signal(syscall.SIGQUIT))
		require.NoError(t, server.Await(serverTimeout))
		require.NoError(t, server.Close())
		require.NoError(t, log.Close())
	})
	await(t, "PostgreSQL", func(ctx context.Context) error {
		return exec.CommandContext(ctx, filepath.Join(programs, "pg_isready"), "-h", dir, "-p", "5432").Run()
	})
	url := "host=" + dir + " port=5432 user=" + postgresUser + " dbname=postgres"
	return [2]string{url, url}
}

// unprivileged returns what has to precede a command so that it does not run as root, and gives dir to its user.
func unprivileged(t *testing.T, dir string) []string {
	if os.Geteuid() != 0 {
		return nil
	}
	u, err := user.Lookup(postgresUser)
	require.NoError(t, err)
	uid, err := strconv.Atoi(u.Uid)
	require.NoError(t, err)
	require.NoError(t, os.Chown(dir, uid, -1))
	return []string{"setpriv", "--reuid", u.Uid, "--regid", u.Gid, "--init-groups"}
}

func await(t *testing.T, what string, condition func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.Context(), serverTimeout)
	defer cancel()
	require.NoError(t, process.WaitEvery(ctx, 100*time.Millisecond, what, condition))
}
