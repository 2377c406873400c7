package command

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/chord-plugin/chord-plugin/agent/internal/agent"
)

// childVariable is set for the child of process 1.
const childVariable = "_CHORD_PLUGIN_CHILD"

const killedChildText = "chord-plugin agent: killed by SIGKILL. The kernel does that if the agent hangs while its server is " +
	"active, or runs out of memory. If this machine often stalls, raise postgres_session_ttl"

// needsChild reports whether the agent must run in a child process. The kernel has to kill an agent that hangs while its
// server is active (see package deadman), but it spares process 1, which the agent is in a container.
func needsChild(top agent.Layer, environ []string) bool {
	return os.Getpid() == 1 && agent.MayHavePostgres(top, environ)
}

// isChild reports whether runAsChild has started this process. It can get one request to stop twice: from its parent, and
// from a supervisor that signals all processes of the container. So only its parent acts on a second signal.
func isChild() bool { return os.Getenv(childVariable) != "" }

// runAsChild runs this command line again in a child process, passes signals on to it, and returns its exit code as an
// exitCode.
func (s *streams) runAsChild() error {
	program, err := os.Executable()
	if err != nil { // The container has no /proc.
		program = os.Args[0]
	}
	handled := []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGQUIT}
	signals := make(chan os.Signal, len(handled))
	signal.Notify(signals, handled...)
	defer signal.Stop(signals)
	if s.ctx.Err() != nil { // A signal came earlier.
		return nil
	}

	child := exec.Command(program, os.Args[1:]...)
	child.Env = append(os.Environ(), childVariable+"=1")
	child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
	if s.piped != nil {
		child.Stdin = bytes.NewReader(s.piped)
	}
	if err := child.Start(); err != nil {
		return fmt.Errorf("start the agent as a child of process 1: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- child.Wait() }()
	stops := 0
	for {
		select {
		case received := <-signals:
			if received == syscall.SIGINT || received == syscall.SIGTERM {
				stops++
			}
			if stops > 1 { // The kernel kills the child when process 1 exits.
				return exitCode(exitSignaled + int(received.(syscall.Signal)))
			}
			_ = child.Process.Signal(received) // The child may have exited.
		case err := <-exited:
			return s.childResult(err)
		}
	}
}

// childResult translates the error of Wait. A child that has exited by itself has already said why.
func (s *streams) childResult(err error) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}
	if status, known := exit.Sys().(syscall.WaitStatus); known && status.Signaled() {
		if status.Signal() == syscall.SIGKILL {
			fmt.Fprintln(s.stderr, killedChildText)
		}
		return exitCode(exitSignaled + int(status.Signal()))
	}
	return exitCode(exit.ExitCode())
}
