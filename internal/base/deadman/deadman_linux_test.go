package deadman

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// delayVariable makes the test binary set a timer to its value, and stop running.
const delayVariable = "DEADMAN_TEST_DELAY"

func TestMain(m *testing.M) {
	delay, err := time.ParseDuration(os.Getenv(delayVariable))
	if err != nil {
		os.Exit(m.Run())
	}
	timer, err := New()
	if err != nil {
		panic(err)
	}
	timer.Reset(delay)
	_ = unix.Kill(os.Getpid(), unix.SIGSTOP)
	<-time.After(time.Hour) // The signal may arrive after that call has returned.
}

func TestTimerKillsAStoppedProcess(t *testing.T) {
	for _, delay := range []string{"200ms", "0s", "-1s"} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, os.Args[0])
		cmd.Env = append(os.Environ(), delayVariable+"="+delay)
		out, _ := cmd.CombinedOutput() // The state has the result.
		require.NoError(t, ctx.Err(), "the test had to kill the process")
		require.Equal(t, "signal: killed", cmd.ProcessState.String(), "%s: %s", delay, out)
	}
}

// remaining asks the kernel when a timer fires. It returns 0 for one that is stopped.
func remaining(t *testing.T, timer *Timer) time.Duration {
	spec := &unix.ItimerSpec{}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_GETTIME, uintptr(timer.id), uintptr(unsafe.Pointer(spec)), 0)
	require.Zero(t, errno)
	return time.Duration(spec.Value.Nano())
}

func TestResetAndStop(t *testing.T) {
	timer, err := New()
	require.NoError(t, err)
	require.Zero(t, remaining(t, timer))
	timer.Reset(time.Hour)
	timer.Reset(10 * time.Hour)
	require.InDelta(t, 10, remaining(t, timer).Hours(), 0.5)
	timer.Stop()
	require.Zero(t, remaining(t, timer))
}
