//go:build unix

package throwaway

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
)

// janitorScript waits until this process closes the pipe or dies. It then deletes the directory, and kills its own process
// group, which has the server and its plugins. A signal on the parent's death would not do: the kernel forgets that for a
// program with file capabilities, as Vault's package installs it.
const janitorScript = `trap '' HUP INT QUIT TERM; read line; rm -rf -- "$1"; kill -KILL 0`

// A workDir is a private directory, and the processes that use it. Neither outlives this process.
type workDir struct {
	path    string
	account *Account
	// group is the janitor's process group.
	group int
	close func()
}

// newWorkDir returns a directory for processes of an account, which may be nil.
func newWorkDir(account *Account) (*workDir, error) {
	parent := os.TempDir()
	if account != nil {
		parent = "/tmp" // Another user may be unable to enter our TMPDIR.
	}
	path, err := filepath.Abs(filepath.Join(parent, "chord-open-"+rand.Text()[:12]))
	if err != nil {
		return nil, err
	}
	janitor := exec.Command("/bin/sh", "-c", janitorScript, "janitor", path)
	janitor.Env, janitor.SysProcAttr = []string{"PATH=/usr/bin:/bin"}, &syscall.SysProcAttr{Setpgid: true}
	lifeline, err := janitor.StdinPipe()
	if err == nil {
		err = janitor.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the process that cleans up: %w", err)
	}
	d := &workDir{path: path, account: account, group: janitor.Process.Pid}
	d.close = sync.OnceFunc(func() {
		_ = syscall.Kill(-d.group, syscall.SIGKILL) // Until Wait, no other group can have this ID.
		_ = lifeline.Close()
		_ = janitor.Wait()
		_ = os.RemoveAll(path) // It has only sockets, unless the start has failed.
	})
	if err := os.Mkdir(path, 0o700); err != nil {
		d.close()
		return nil, fmt.Errorf("%w; set TMPDIR to a directory that you can write", err)
	}
	return d, nil
}

// start hands the directory to its account, and starts a process as that. Root must create nothing there afterward.
func (d *workDir) start(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: d.group}
	if d.account == nil {
		return cmd.Start()
	}
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	var paths []string
	for _, e := range entries {
		paths = append(paths, filepath.Join(d.path, e.Name()))
	}
	for _, path := range append(paths, d.path) {
		if err := os.Lchown(path, int(d.account.UID), int(d.account.GID)); err != nil {
			return err
		}
	}
	cmd.SysProcAttr.Credential = &syscall.Credential{Uid: d.account.UID, Gid: d.account.GID, Groups: d.account.Groups}
	return cmd.Start()
}
