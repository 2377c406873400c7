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

// needsChild reports whether the agent must run in a child process. The kernel has to kill an agent that hangs while its
// server is active (see package deadman), but it spares process 1, which the agent is in a container.
func needsChild(c *agent.Config) bool { return os.Getpid() == 1 && c.HasPostgres() }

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
	child.Stdin, child.Stdout, child.Stderr = bytes.NewReader(s.piped), os.Stdout, os.Stderr
	// In our process group, the child would get a terminal's Ctrl-C twice, and exit without its shutdown.
	child.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := child.Start(); err != nil {
		return fmt.Errorf("start the agent as a child of process 1: %w", err)
	}
	exited := make(chan error, 1)
	go func() { exited <- child.Wait() }()
	for {
		select {
		case received := <-signals:
			_ = child.Process.Signal(received) // The child may have exited.
		case err := <-exited:
			return childResult(err)
		}
	}
}

// childResult translates the error of Wait. A child that has exited by itself has already said why.
func childResult(err error) error {
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return err
	}
	if status, known := exit.Sys().(syscall.WaitStatus); known && status.Signaled() {
		return exitCode(exitSignaled + int(status.Signal()))
	}
	return exitCode(exit.ExitCode())
}
