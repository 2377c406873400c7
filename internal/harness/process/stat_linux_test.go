package process

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadStat(t *testing.T) {
	pid := os.Getpid()
	for _, dir := range []string{"/proc/self", fmt.Sprint("/proc/", pid), fmt.Sprintf("/proc/%d/task/%d", pid, pid)} {
		s, err := ReadStat(dir)
		require.NoError(t, err)
		require.Equal(t, pid, s.ID)
		require.Equal(t, os.Getppid(), s.Parent)
		require.Equal(t, syscall.Getpgrp(), s.Group)
	}
	_, err := ReadStat(fmt.Sprint("/proc/", 1<<27))
	require.ErrorIs(t, err, os.ErrNotExist)
}

// Children finds the child of a process, and Close kills both.
func TestListChildren(t *testing.T) {
	child := make(pidWriter, 1)
	p, err := Start(Config{Path: "/bin/sh", Args: []string{"-c", "sleep 1000 >/dev/null & echo $!; wait"}, Out: child, Children: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, p.Close()) }()
	pid := <-child
	children, err := Children(p.PID())
	require.NoError(t, err)
	require.Equal(t, []int{pid}, children)
	require.True(t, Exists(pid))

	require.NoError(t, p.Close())
	require.True(t, p.Ended())
	require.False(t, Exists(p.PID()))
	requireGone(t, pid)
}
