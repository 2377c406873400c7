package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// parentEnv makes the test binary start a process and wait to be killed.
const parentEnv = "PROCESS_TEST_PARENT"

func TestMain(m *testing.M) {
	if os.Getenv(parentEnv) == "" {
		goleak.VerifyTestMain(m)
		return
	}
	p, err := Start(Config{Path: "/bin/sleep", Args: []string{"300"}, Out: io.Discard})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	fmt.Println(p.PID())
	<-p.Done()
}

// checkExited returns an error if the process is still running. A zombie counts as exited.
func checkExited(pid int) error {
	if s, err := ReadStat(fmt.Sprint("/proc/", pid)); err == nil && s.State != 'Z' {
		return fmt.Errorf("process %d is in state %c", pid, s.State)
	}
	return nil
}

// requireGone waits until a process has exited.
func requireGone(t *testing.T, pid int) {
	t.Helper()
	require.Eventually(t, func() bool { return checkExited(pid) == nil }, 2*KillTimeout, KillTimeout/100)
}

func TestWatchdog(t *testing.T) {
	program := exec.Command(os.Args[0])
	program.Env = append(os.Environ(), parentEnv+"=1")
	stdout, err := program.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, program.Start())
	var pid int
	_, err = fmt.Fscan(stdout, &pid)
	require.NoError(t, err)
	require.Error(t, checkExited(pid), "the process must run as long as its parent does")

	require.NoError(t, program.Process.Kill())
	require.Error(t, program.Wait())
	requireGone(t, pid)
}

// pidWriter is an io.Writer that parses each write as a PID and sends it.
type pidWriter chan int

func (f pidWriter) Write(p []byte) (int, error) {
	pid, err := strconv.Atoi(strings.TrimSpace(string(p)))
	if err != nil {
		return 0, errors.New("not a PID")
	}
	f <- pid
	return len(p), nil
}

// A process's children are killed when the parent program exits, and on Close.
func TestChildren(t *testing.T) {
	for name, end := range map[string]func(p *Process) error{
		"parent exits": func(p *Process) error { return p.watchdogStdin.Close() },
		"closed":       func(p *Process) error { return p.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			child := make(pidWriter, 1)
			p, err := Start(Config{Path: "/bin/sh", Args: []string{"-c", "sleep 1000 >/dev/null & echo $!; wait"}, Out: child, Children: true})
			require.NoError(t, err)
			defer func() { require.NoError(t, p.Close()) }()
			pid := <-child
			require.Error(t, checkExited(pid))
			require.NoError(t, end(p))
			require.NoError(t, p.Await(KillTimeout))
			require.True(t, p.Killed())
			requireGone(t, pid)
		})
	}
}
