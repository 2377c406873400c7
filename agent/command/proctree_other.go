//go:build !linux

package command

import (
	"os/exec"
	"syscall"
)

// process identifies a running process.
type process struct{ id int }

// processTree holds only the command itself, because its descendants cannot be found on this system.
type processTree struct{ cmd *exec.Cmd }

func newProcessTree(cmd *exec.Cmd) *processTree { return &processTree{cmd} }

func (f *processTree) started() {}

func (f *processTree) close() {}

func (f *processTree) members() []process {
	if f.cmd.Process == nil || f.cmd.Process.Signal(syscall.Signal(0)) != nil {
		return nil
	}
	return []process{{f.cmd.Process.Pid}}
}

func (f *processTree) signal(_ process, s syscall.Signal) error { return f.cmd.Process.Signal(s) }
