package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// Stat is the kernel's status of a process or thread.
type Stat struct {
	ID     int
	State  byte // R is running, T is stopped, Z is a zombie
	Parent int
	Group  int
	Began  int // start time, in clock ticks since boot
}

// ReadStat reads the stat file of a process or thread directory under /proc.
// See proc(5).
func ReadStat(dir string) (Stat, error) {
	dir, err := filepath.EvalSymlinks(dir) // such as /proc/self
	if err != nil {
		return Stat{}, err
	}
	id, err := strconv.Atoi(filepath.Base(dir))
	if err != nil {
		return Stat{}, fmt.Errorf("%s is not the directory of a process or thread", dir)
	}
	parent, err := procfs.NewFS(filepath.Dir(dir))
	if err != nil {
		return Stat{}, err
	}
	p, err := parent.Proc(id)
	if err != nil {
		return Stat{}, err
	}
	s, err := p.Stat()
	if err != nil {
		return Stat{}, err
	}
	return Stat{ID: s.PID, State: s.State[0], Parent: s.PPID, Group: s.PGRP, Began: int(s.Starttime)}, nil
}

// Children returns the PIDs of a process's children, oldest first. Zombies are
// included. It requires Linux.
func Children(pid int) ([]int, error) {
	children, err := findProcesses(func(s procfs.ProcStat) bool { return s.PPID == pid })
	if err != nil {
		return nil, fmt.Errorf("list the children of process %d: %w", pid, err)
	}
	return children, nil
}

// Exists reports whether there is a process with this ID. A zombie exists.
func Exists(pid int) bool { return !errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) }

// TotalCPUTime returns the sum of CPUTime over several processes.
func TotalCPUTime(pids ...int) (time.Duration, error) {
	var total time.Duration
	for _, pid := range pids {
		t, err := CPUTime(pid)
		if err != nil {
			return 0, err
		}
		total += t
	}
	return total, nil
}

// findProcesses returns the PIDs of all matching processes, oldest first.
func findProcesses(match func(procfs.ProcStat) bool) ([]int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, err
	}
	var found []procfs.ProcStat
	for _, p := range all {
		// Stat fails if the process has exited since it was listed.
		if s, err := p.Stat(); err == nil && match(s) {
			found = append(found, s)
		}
	}
	slices.SortFunc(found, func(a, b procfs.ProcStat) int {
		return cmp.Or(cmp.Compare(a.Starttime, b.Starttime), cmp.Compare(a.PID, b.PID))
	})
	var pids []int
	for _, s := range found {
		pids = append(pids, s.PID)
	}
	return pids, nil
}

// hasExited reports whether a read from /proc failed because the process or
// thread is gone.
func hasExited(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH)
}
