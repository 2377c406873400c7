package command

import (
	"bytes"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// process identifies a running process. The start time distinguishes it from a later process with the same
// PID.
type process struct {
	id    int
	start string
}

// processTree is a command and all its descendants, including orphaned ones. They stay in this program's
// process group, so terminal job control stops, continues and interrupts them as it would without the lock.
type processTree struct {
	cmd *exec.Cmd
	// inherited holds the children that this process already had before it exec'd this program.
	inherited map[process]bool
	reaping   chan os.Signal
	reaped    sync.WaitGroup
}

// newProcessTree prepares cmd for starting. The kernel sends the command SIGTERM when the thread that
// started it exits, which happens at the latest when this process does.
func newProcessTree(cmd *exec.Cmd) *processTree {
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	f := &processTree{cmd: cmd, inherited: map[process]bool{}, reaping: make(chan os.Signal, 1)}
	for _, p := range f.members() {
		f.inherited[p] = true
	}
	// Become a subreaper, so that orphans are reparented to this process. If that fails, orphans escape.
	_ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	signal.Notify(f.reaping, syscall.SIGCHLD)
	return f
}

// started begins reaping orphans. Call it once the command has started; until then, reap cannot tell the
// command from its descendants.
func (f *processTree) started() {
	f.reaped.Go(func() {
		for range f.reaping {
			f.reap()
		}
	})
}

// close stops reaping. It leaves running processes alone.
func (f *processTree) close() {
	signal.Stop(f.reaping)
	close(f.reaping)
	f.reaped.Wait()
}

// procStat holds the fields of /proc/PID/stat that processTree uses.
type procStat struct {
	process
	parent int
	ended  bool
}

// readProcStats returns all processes, or nil if /proc is not available.
func readProcStats() []procStat {
	dir, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer dir.Close()                // read-only
	names, _ := dir.Readdirnames(-1) // a partial list is still useful
	var all []procStat
	for _, name := range names {
		id, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		text, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // the process has exited
		}
		// Skip the program name, which is in parentheses and may contain any character.
		fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
		if len(fields) < 20 {
			continue
		}
		parent, _ := strconv.Atoi(string(fields[1])) // the kernel always writes a number
		all = append(all, procStat{process{id, string(fields[19])}, parent, fields[0][0] == 'Z'})
	}
	return all
}

// members returns the running processes of the tree, parents before their children.
func (f *processTree) members() []process {
	children := map[int][]procStat{}
	for _, s := range readProcStats() {
		children[s.parent] = append(children[s.parent], s)
	}
	var all []process
	for next := []int{os.Getpid()}; len(next) > 0; next = next[1:] {
		for _, s := range children[next[0]] {
			if !s.ended && !f.inherited[s.process] {
				all = append(all, s.process)
				next = append(next, s.id)
			}
		}
	}
	return all
}

// reap waits for adopted orphans that have exited. runLocked waits for the command itself.
func (f *processTree) reap() {
	for _, s := range readProcStats() {
		if s.ended && s.parent == os.Getpid() && s.id != f.cmd.Process.Pid {
			_, _ = unix.Wait4(s.id, nil, unix.WNOHANG, nil) // retried at the next SIGCHLD
		}
	}
}

// signal sends s to p, followed by SIGCONT, because a stopped process would not handle s.
func (f *processTree) signal(p process, s syscall.Signal) error {
	if p.id == f.cmd.Process.Pid {
		if err := f.cmd.Process.Signal(s); err != nil {
			return err
		}
		return f.cmd.Process.Signal(syscall.SIGCONT)
	}
	if err := syscall.Kill(p.id, s); err != nil {
		return err
	}
	return syscall.Kill(p.id, syscall.SIGCONT)
}
