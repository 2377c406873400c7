package plugin

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/plugin/internal/self"
)

const callBuiltinMain = "call builtin.Main, of package github.com/chord-plugin/chord-plugin/plugin/builtin, first in main"

// findBinary checks the binary that Config.Path names, and returns its absolute path.
func findBinary(configured string) (string, error) {
	if configured == "" {
		if !self.Serves.Load() {
			return "", backend.Errorf(backend.Invalid, "", "Config.Path is empty, and this program cannot be its own plugin; %s, or give the path of the plugin's binary", callBuiltinMain)
		}
		own, err := ownExecutable()
		if err != nil {
			return "", backend.Errorf(backend.Invalid, "", "this program cannot find its own executable; give that in Config.Path: %w", err)
		}
		configured = own
	}
	path, err := filepath.Abs(configured)
	if err != nil {
		return "", backend.Errorf(backend.Invalid, "", "plugin %s: %w", configured, err)
	}
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", backend.Errorf(backend.Invalid, "", "there is no plugin at %s; give the path of the binary: %w", path, err)
	case err != nil:
		return "", backend.Errorf(backend.Invalid, "", "plugin %s: %w", path, err)
	case info.IsDir():
		return "", backend.Errorf(backend.Invalid, "", "plugin %s is a directory; give the path of the binary in it", path)
	case runtime.GOOS != "windows" && info.Mode()&0o111 == 0:
		return "", backend.Errorf(backend.Invalid, "", "plugin %s is not executable (its mode is %v); use chmod +x", path, info.Mode().Perm())
	case Launched() && isOwnExecutable(info): // Each process would start another.
		return "", backend.Errorf(backend.Invalid, "", "this program was started as its own plugin, but runs as a host again; %s", callBuiltinMain)
	}
	return path, nil
}

// ownExecutable returns a path of the file that this process runs, even if an upgrade has replaced that since.
func ownExecutable() (string, error) {
	const link = "/proc/self/exe"
	path, err := os.Executable()
	if err != nil { // The root has no /proc.
		return exec.LookPath(os.Args[0])
	}
	running, err := os.Stat(link)
	if err == nil && !isFile(path, running) {
		return link, nil
	}
	return path, nil
}

func isOwnExecutable(file fs.FileInfo) bool {
	own, err := ownExecutable()
	return err == nil && isFile(own, file)
}

// isFile reports whether path leads to file.
func isFile(path string, file fs.FileInfo) bool {
	info, err := os.Stat(path)
	return err == nil && os.SameFile(info, file)
}

// execFailures gives the cause of each error of exec that remains possible after findBinary, and its remedy.
var execFailures = map[syscall.Errno]string{
	syscall.ENOENT:  "the dynamic loader or the interpreter that it names is missing; build a static binary, with CGO_ENABLED=0",
	syscall.ENOEXEC: "it is truncated, or no program for " + runtime.GOOS + "/" + runtime.GOARCH + "; build it for this machine",
	syscall.EACCES:  "its mode excludes this user, its file system is mounted with noexec, or a security module forbids it",
	syscall.EPERM:   "it has file capabilities that this process may not gain, or a sandbox forbids new processes",
	syscall.ETXTBSY: "a process is still writing it; install it under another name, and then rename it",
	syscall.EAGAIN:  "the user or the container has reached its limit of processes",
	syscall.E2BIG:   "Config.Args or Config.Env is too large",
}

// execFailure explains an error of exec, and returns "" for any other error.
func execFailure(err error) string {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || failed.Op != "fork/exec" {
		return ""
	}
	errno, _ := errors.AsType[syscall.Errno](failed)
	return execFailures[errno]
}
