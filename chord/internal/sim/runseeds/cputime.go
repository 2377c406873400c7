package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"time"
)

const (
	// maxCPUTime ends a run in which a goroutine spins, so that virtual time stops. It does not count the time that
	// the run waits for a busy machine.
	maxCPUTime = 5 * time.Minute
	// maxWallTime ends a run that hangs without using the CPU, or whose CPU time cannot be read.
	maxWallTime = time.Hour
)

// runWithinCPUTime runs cmd, and calls its Cancel once it has used limit. RLIMIT_CPU would end it without a trace:
// Go ignores SIGXCPU, and the SIGKILL that follows prints no goroutines.
func runWithinCPUTime(cmd *exec.Cmd, limit time.Duration) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	checks := time.NewTicker(limit / 10)
	defer checks.Stop()
	for cpuTime(cmd.Process.Pid) < limit {
		select {
		case err := <-exited:
			return err
		case <-checks.C:
		}
	}
	_ = cmd.Cancel() // it may just have exited
	return <-exited
}

// cpuTime returns the CPU time that a process has used, or 0 if there is no /proc to tell.
func cpuTime(pid int) time.Duration {
	const tick = 10 * time.Millisecond // USER_HZ
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	// The command's name ends with the last parenthesis. utime and stime are the 12th and 13th fields after it.
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 13 {
		return 0
	}
	user, _ := strconv.Atoi(string(fields[11]))
	system, _ := strconv.Atoi(string(fields[12]))
	return time.Duration(user+system) * tick
}
