package command

import (
	"bufio"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// TestHangup checks that SIGHUP reloads an agent's configuration, but stops the agent if its terminal was
// closed.
func TestHangup(t *testing.T) {
	ours, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)
	require.NoError(t, unix.IoctlSetPointerInt(int(ours.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(ours.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile("/dev/pts/"+strconv.Itoa(number), os.O_RDWR|syscall.O_NOCTTY, 0)
	require.NoError(t, err)

	agent := exec.CommandContext(t.Context(), binary(t), "agent", "-gossip-addr", "127.0.0.1:0", "-mesh-addr", "127.0.0.1:0", "-http-addr", "127.0.0.1:0")
	agent.Stdin = terminal
	agent.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	log, err := agent.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, agent.Start())
	require.NoError(t, terminal.Close())
	lines := bufio.NewScanner(log)
	until := func(text string) {
		t.Helper()
		for lines.Scan() {
			if strings.Contains(lines.Text(), text) {
				return
			}
		}
		t.Fatalf("the agent never logged %q", text)
	}
	until("serving as a member")
	for range 2 {
		require.NoError(t, agent.Process.Signal(syscall.SIGHUP))
		until("reloaded the configuration")
	}
	require.NoError(t, ours.Close())
	until("received signal, shutting down")
	for lines.Scan() {
	}
	require.NoError(t, agent.Wait())
}

// TestEarlyHangup checks that a SIGHUP during the agent's startup is deferred until it can reload, and that
// SIGHUP stops other commands.
func TestEarlyHangup(t *testing.T) {
	other, h := &hangup{}, &hangup{}
	require.True(t, other.handle())
	h.markAgent()
	require.False(t, h.handle())
	read := 0
	h.onReload(func() { read++ })
	require.Equal(t, 1, read)
	require.False(t, h.handle())
	require.Equal(t, 2, read)
}
