package process

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// Freeze stops a process, and optionally its children, until SIGCONT.
func TestFreeze(t *testing.T) {
	started := make(pidWriter, 1)
	p, err := Start(Config{Path: "/bin/sh", Args: []string{"-c", "while :; do :; done & echo $!; while :; do :; done"}, Out: started, Children: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()
	child := <-started
	stopped := func(pid int) bool {
		threads, err := runningThreads(pid)
		require.NoError(t, err)
		return len(threads) == 0
	}
	require.False(t, stopped(-p.PID()))

	require.NoError(t, p.Freeze(false))
	require.True(t, stopped(p.PID()))
	require.False(t, stopped(child))

	require.NoError(t, p.Freeze(true))
	require.True(t, stopped(-p.PID()))

	require.NoError(t, p.SignalGroup(syscall.SIGCONT))
	require.False(t, stopped(p.PID()))
	require.False(t, stopped(child))
}

func TestFreezeExitedProcess(t *testing.T) {
	p, err := Start(Config{Path: "/bin/true", Out: make(pidWriter)})
	require.NoError(t, err)
	<-p.Done()
	require.ErrorIs(t, p.Freeze(false), syscall.ESRCH)
}
