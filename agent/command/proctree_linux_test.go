package command

import (
	"os/exec"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestCommandThatEndsAtOnce checks that a command that exits before Start returns is not reaped as an
// orphan, which would lose its exit status.
func TestCommandThatEndsAtOnce(t *testing.T) {
	f := newProcessTree(exec.Command("true"))
	defer f.close()
	early := exec.Command("true") // simulates a command whose Start has not returned
	require.NoError(t, early.Start())
	require.Eventually(t, func() bool { return len(f.reaping) == 1 }, time.Minute, time.Millisecond, "SIGCHLD is pending, and nothing reaps yet")
	require.NoError(t, early.Wait())
}
