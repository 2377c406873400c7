package process

import (
	"io"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// startScript runs a shell script and waits until it prints its PID.
func startScript(t *testing.T, script string) *Process {
	t.Helper()
	ready := make(pidWriter, 1)
	p, err := Start(Config{Path: "/bin/sh", Args: []string{"-c", script}, Env: MinimalEnv(t.TempDir()), Out: ready})
	require.NoError(t, err)
	<-ready
	return p
}

func TestStopAndKill(t *testing.T) {
	const loop = `echo $$; while :; do sleep 0.01; done`
	p := startScript(t, `trap 'exit 0' TERM; `+loop)
	require.False(t, p.Ended())
	require.NoError(t, p.Stop(time.Minute))
	require.True(t, p.Ended())
	require.NoError(t, p.Signal(syscall.SIGTERM), "signaling an exited process must succeed")

	p = startScript(t, `trap 'exit 0' TERM; `+loop)
	require.NoError(t, p.Kill())
	require.True(t, p.Killed())

	p = startScript(t, `trap 'exit 3' TERM; `+loop)
	require.ErrorContains(t, p.Stop(time.Minute), "did not stop cleanly: exit status 3")
	require.False(t, p.Killed())

	p = startScript(t, `trap '' TERM; `+loop)
	require.ErrorContains(t, p.Stop(20*time.Millisecond), "did not exit within 20ms")
	require.True(t, p.Killed())

	_, err := Start(Config{Path: "/nowhere/at/all", Out: io.Discard})
	require.ErrorIs(t, err, os.ErrNotExist)
}
