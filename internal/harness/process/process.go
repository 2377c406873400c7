// Package process is the process harness for tests, demos and benchmarks. It starts, signals, freezes and
// stops programs, captures their logs, allocates loopback ports, polls for conditions, and reads CPU,
// memory and disk usage.
//
// This package serves the project's own tests, and is not for users.
//
// Every process gets a watchdog that kills it when the parent program exits, even if the parent crashes.
package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// KillTimeout is how long a process may take to exit after SIGKILL.
const KillTimeout = 5 * time.Second

// KillPatience is the earlier name of KillTimeout.
const KillPatience = KillTimeout

// watchdogScript kills a process, or a process group if the argument is negative, once its standard input
// closes. That happens when the parent program exits. The script ignores the signals that a terminal
// broadcasts.
const watchdogScript = `trap "" HUP INT QUIT TERM; read -r _; kill -9 "$1"`

// Config describes the program to start.
type Config struct {
	// Path is the executable, Args are its arguments without the program name, and Env is its complete
	// environment.
	Path string
	Args []string
	Env  []string
	// Out receives standard output and standard error.
	Out io.Writer
	// LogFile, if set, replaces Out. The program appends directly to this file.
	LogFile string
	// Children indicates that the program starts other processes that may outlive it. The watchdog and
	// Close then kill those too.
	Children bool
}

// MinimalEnv returns an environment with only PATH, HOME and TMPDIR, so that a
// program does not pick up the caller's own settings for chord-plugin or Vault.
func MinimalEnv(home string) []string {
	return []string{"PATH=" + os.Getenv("PATH"), "HOME=" + home, "TMPDIR=" + os.TempDir()}
}

// Process is one run of a program. It leads its own process group, which includes its children, so Ctrl-C
// in the terminal does not reach it.
type Process struct {
	cmd           *exec.Cmd
	children      bool
	watchdog      *exec.Cmd
	watchdogStdin io.Closer     // the watchdog's standard input
	done          chan struct{} // closed once the process has been reaped
	err           error         // the exit error; valid once done is closed
}

// Start starts a program and its watchdog. If cfg.Children is set, the caller must close the process.
func Start(cfg Config) (*Process, error) {
	if cfg.LogFile != "" {
		f, err := openForAppend(cfg.LogFile)
		if err != nil {
			return nil, err
		}
		defer func() { _ = f.Close() }() // the program has its own descriptor
		cfg.Out = f
	}
	p := &Process{cmd: exec.Command(cfg.Path, cfg.Args...), children: cfg.Children, done: make(chan struct{})}
	p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = cfg.Env, cfg.Out, cfg.Out
	p.cmd.WaitDelay = KillTimeout
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := p.cmd.Start(); err != nil {
		return nil, err
	}
	if err := p.startWatchdog(); err != nil {
		_ = syscall.Kill(p.killTarget(), syscall.SIGKILL) // report the watchdog's error instead
		_ = p.cmd.Wait()
		return nil, fmt.Errorf("watchdog of process %d: %w", p.PID(), err)
	}
	go func() {
		defer close(p.done)
		p.err = p.cmd.Wait()
		if !p.children {
			p.stopWatchdog()
		}
	}()
	return p, nil
}

// killTarget returns the argument for kill(2): the PID, or its negation to address the whole group.
func (p *Process) killTarget() int {
	if p.children {
		return -p.PID()
	}
	return p.PID()
}

func (p *Process) startWatchdog() error {
	p.watchdog = exec.Command("/bin/sh", "-c", watchdogScript, "watchdog", strconv.Itoa(p.killTarget()))
	p.watchdog.Env = []string{}
	p.watchdog.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	watchdogStdin, err := p.watchdog.StdinPipe()
	if err != nil {
		return err
	}
	p.watchdogStdin = watchdogStdin
	return p.watchdog.Start()
}

// stopWatchdog kills the watchdog. Its exit status is meaningless after that.
func (p *Process) stopWatchdog() {
	_ = p.watchdog.Process.Kill()
	_ = p.watchdog.Wait()
	_ = p.watchdogStdin.Close()
}

// PID returns the process ID, which is also the ID of the process group.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Ended reports whether the process has exited.
func (p *Process) Ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// Err returns the exit error, or nil for status 0. The process must have exited.
func (p *Process) Err() error { return p.err }

// Killed reports whether the process died of SIGKILL, from any sender. The process must have exited.
func (p *Process) Killed() bool {
	status, ok := p.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL
}

// Signal sends a signal to the process but not to its children. It succeeds if the process has already
// exited.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("send %v to process %d: %w", s, p.PID(), err)
	}
	return nil
}

// SignalGroup sends a signal to the process and its children. It succeeds if they have already exited.
func (p *Process) SignalGroup(s syscall.Signal) error {
	if err := syscall.Kill(-p.PID(), s); err != nil && !errors.Is(err, syscall.ESRCH) {
		return fmt.Errorf("send %v to the process group %d: %w", s, p.PID(), err)
	}
	return nil
}

// Freeze stops the process, and optionally its children, and waits until every thread has stopped.
// Connections stay open but get no response.
func (p *Process) Freeze(children bool) error {
	if children {
		return Freeze(-p.PID())
	}
	return Freeze(p.PID())
}

// Await waits up to timeout for the process to exit.
func (p *Process) Await(timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-p.done:
		return nil
	case <-timer.C:
		return fmt.Errorf("process %d did not exit within %v", p.PID(), timeout)
	}
}

// Kill sends SIGKILL to the process, but not to its children, and waits for it
// to exit.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	return p.Await(KillTimeout)
}

// Stop sends SIGTERM and waits up to timeout for the process to exit. It fails
// if the exit status is not 0, or if the process has to be killed after timeout.
func (p *Process) Stop(timeout time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	if err := p.Await(timeout); err != nil {
		return errors.Join(err, p.Kill())
	}
	if err := p.Err(); err != nil {
		return fmt.Errorf("process %d did not stop cleanly: %w", p.PID(), err)
	}
	return nil
}

// Close kills the process and any remaining children, and stops the watchdog.
func (p *Process) Close() error {
	err := errors.Join(p.SignalGroup(syscall.SIGKILL), p.Await(KillTimeout))
	p.stopWatchdog()
	return err
}
