package process

import (
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

const (
	// freezeTimeout bounds how long threads may take to stop.
	freezeTimeout      = 5 * time.Second
	freezePollInterval = time.Millisecond
)

// Freeze sends SIGSTOP to a process, or to a process group if pid is negative,
// and waits until every thread has stopped. The signal alone is asynchronous: a
// thread on another core keeps running briefly and could still acknowledge a
// write. Freeze requires Linux.
func Freeze(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("freeze process %d: %w", pid, err)
	}
	for deadline := time.Now().Add(freezeTimeout); ; time.Sleep(freezePollInterval) {
		running, err := runningThreads(pid)
		if err != nil {
			return fmt.Errorf("freeze process %d: %w", pid, err)
		}
		if len(running) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("freeze process %d: threads %v are still running after %v", pid, running, freezeTimeout)
		}
	}
}

// runningThreads returns the threads that are neither stopped nor dead in a
// process, or in a process group if pid is negative.
func runningThreads(pid int) (running []int, err error) {
	pids := []int{pid}
	if pid < 0 {
		if pids, err = findProcesses(func(s procfs.ProcStat) bool { return s.PGRP == -pid }); err != nil {
			return nil, err
		}
	}
	for _, pid := range pids {
		threads, err := procfs.AllThreads(pid)
		if err != nil && !hasExited(err) {
			return nil, err
		}
		for _, thread := range threads {
			s, err := thread.Stat()
			switch {
			case hasExited(err):
			case err != nil:
				return nil, err
			case !strings.ContainsAny(s.State, "TtZX"):
				running = append(running, s.PID)
			}
		}
	}
	return running, nil
}
