package integration

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/harness/process"
)

// enterScratch runs /service as process 1 and without privileges, on a read-only root with one volume and nothing else.
const enterScratch = `root=$1; shift
mount --bind "$root" "$root"
mount --bind "$root/data" "$root/data"
mount -o remount,bind,ro "$root"
exec unshare --map-user=65532 --map-group=65532 --root="$root" /service "$@"`

func runInScratchImage(t *testing.T, program string) {
	root := t.TempDir()
	require.NoError(t, os.Link(program, filepath.Join(root, "service")))
	require.NoError(t, os.Mkdir(filepath.Join(root, "data"), 0o700))
	addrs, err := process.FreeAddrs(2)
	require.NoError(t, err)
	inImage := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), "unshare", append([]string{"-rmp", "--kill-child", "sh", "-ec", enterScratch, "sh", root}, args...)...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "DATA_DIR=/data", "RING_EXPECT=1", "RING_SECRET=" + serviceSecret,
			"RING_SEEDS=" + addrs[0], "RING_ADDR=" + addrs[0], "HTTP_ADDR=" + addrs[1]}
		cmd.Stderr = t.Output()
		return cmd
	}
	s := &service{t: t, httpAddrs: addrs[1:]}
	for _, run := range []struct {
		count string
		end   syscall.Signal
	}{{"1", syscall.SIGKILL}, {"2", syscall.SIGTERM}} {
		container := inImage()
		require.NoError(t, container.Start())
		s.await("the service to be ready", func(ctx context.Context) error {
			_, err := s.request(ctx, "GET", 0, "/ready")
			return err
		})
		s.requireAnswer("POST", 0, "/count", run.count)
		backup, err := inImage("chord-plugin", "snapshot", "save", "-data-dir", "/data", "-").Output()
		require.NoError(t, err)
		_, err = s.request(t.Context(), "POST", 0, "/count")
		require.NoError(t, err)
		restore := inImage("chord-plugin", "snapshot", "restore", "-replace", "-no-save", "-data-dir", "/data", "-")
		restore.Stdin = bytes.NewReader(backup)
		require.NoError(t, restore.Run())
		s.requireAnswer("GET", 0, "/count", run.count)

		first, err := process.Children(container.Process.Pid)
		require.NoError(t, err)
		s.signal(first[0], run.end)
		require.Equal(t, run.end == syscall.SIGTERM, container.Wait() == nil)
	}
	left, err := os.ReadDir(filepath.Join(root, "data", "sockets"))
	require.NoError(t, err)
	require.Empty(t, left)
}
