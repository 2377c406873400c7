package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// rescanInterval is how often terminate checks for processes that were started after the last signal.
const rescanInterval = 50 * time.Millisecond

// minKillWait is the least time that processes get to disappear after SIGKILL, however short -kill-after is.
const minKillWait = 5 * time.Second

// runLocked runs program with args, where args[0] is its name, and terminates it if the lock is lost or ctx
// is canceled. It returns a nonzero exit code as an exitCode.
func (h *lockedCommand) runLocked(ctx context.Context, program string, args []string) error {
	cmd := exec.Command(program, args[1:]...)
	cmd.Args[0] = args[0]
	cmd.Stdin, cmd.Stdout, cmd.Stderr = h.stdin, unescaped(h.stdout), unescaped(h.stderr)
	cmd.Env = append(cmd.Environ(), "CHORD_LOCK_KEY="+h.lock.Key(), "CHORD_LOCK_SESSION="+h.lock.Session(), "CHORD_LOCK_TOKEN="+strconv.FormatUint(h.lock.Token(), 10))
	cmd.WaitDelay = h.killAfter
	f := newProcessTree(cmd)
	defer f.close()
	started, waited := make(chan error, 1), make(chan error, 1)
	go func() {
		runtime.LockOSThread() // see newProcessTree
		defer runtime.UnlockOSThread()
		err := cmd.Start()
		if started <- err; err == nil {
			waited <- cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return fmt.Errorf("start the command: %w", err)
	}
	f.started()
	var err, left error
	lost := false
	select {
	case err = <-waited:
	case <-ctx.Done():
		err, left = h.terminate(f, waited)
	case <-h.lock.Lost():
		lost = true
		err, left = h.terminate(f, waited)
	}
	switch {
	case lost && left != nil:
		return backend.Errorf(backend.LockLost, h.lock.Key(), "the lock was lost, and some of the command's processes could not be terminated: %w", left)
	case lost:
		return backend.Errorf(backend.LockLost, h.lock.Key(), "the lock was lost, so the command was terminated")
	case left != nil:
		return left
	}
	status, known := cmd.ProcessState.Sys().(syscall.WaitStatus)
	switch {
	case cmd.ProcessState.Success() && err == nil:
		return nil
	case known && status.Signaled():
		return exitCode(exitSignaled + int(status.Signal()))
	case cmd.ProcessState.ExitCode() > 0:
		return exitCode(cmd.ProcessState.ExitCode())
	}
	return fmt.Errorf("wait for the command: %w", err)
}

// terminate stops the command and all its descendants. ended is the result of waiting for the command, and
// left is non-nil if some processes could not be stopped.
func (h *lockedCommand) terminate(f *processTree, waited <-chan error) (ended, left error) {
	sig := syscall.SIGTERM
	signaled := map[process]bool{}
	deadline, rescan := time.NewTimer(h.killAfter), time.NewTicker(rescanInterval)
	defer deadline.Stop()
	defer rescan.Stop()
	for {
		members := f.members()
		if len(members) == 0 && waited == nil {
			// The scan can miss a process whose parent exited during it, so scan again.
			if members = f.members(); len(members) == 0 {
				return ended, nil
			}
		}
		left = nil
		for _, p := range members {
			if signaled[p] {
				continue
			}
			if err := f.signal(p, sig); err == nil {
				signaled[p] = true
			} else if !errors.Is(err, os.ErrProcessDone) && !errors.Is(err, syscall.ESRCH) {
				left = fmt.Errorf("process %d: %w", p.id, err)
			}
		}
		select {
		case ended = <-waited:
			waited = nil
		case <-rescan.C:
		case <-deadline.C:
			if sig == syscall.SIGKILL {
				if left == nil {
					left = fmt.Errorf("processes still running after SIGKILL: %d", len(members))
				}
				return ended, left
			}
			sig = syscall.SIGKILL
			clear(signaled)
			deadline.Reset(max(h.killAfter, minKillWait))
		}
	}
}
