//go:build linux || darwin

package unixsock

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"syscall"
)

// listen sets the socket's permissions between bind(2) and listen(2), while it still refuses connections.
// net.Listen would leave them to the umask for a moment.
func listen(path string, mode fs.FileMode) (*net.UnixListener, error) {
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	file := os.NewFile(uintptr(fd), path)
	defer file.Close() // The listener has its own descriptor.
	if err := syscall.Bind(fd, &syscall.SockaddrUnix{Name: path}); err != nil {
		return nil, os.NewSyscallError("bind", err)
	}
	err = os.Chmod(path, mode)
	if err == nil {
		err = os.NewSyscallError("listen", syscall.Listen(fd, backlog))
	}
	var l net.Listener
	if err == nil {
		l, err = net.FileListener(file)
	}
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	return l.(*net.UnixListener), nil
}

// backlog is how many connections may wait to be accepted. The kernel lowers it to its own limit.
const backlog = 4096

func ownerOf(info fs.FileInfo) (uid int, ok bool) { return int(info.Sys().(*syscall.Stat_t).Uid), true }
