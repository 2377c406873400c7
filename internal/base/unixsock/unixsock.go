// Package unixsock listens on and dials unix sockets whose paths may have any length. A socket has its final
// permissions before it accepts a connection, and every connection knows the user at its other end.
package unixsock

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
)

// Scheme precedes the path of a socket in an address.
const Scheme = "unix://"

// PluginDirName names the directory in a data directory where a host without a temporary directory keeps the sockets of
// its plugin. The host creates it before the store opens.
const PluginDirName = "sockets"

// maxPath is the longest path that fits into a socket address on every supported system.
const maxPath = 103

// Dial connects to the socket at path.
func Dial(ctx context.Context, path string) (conn net.Conn, err error) {
	err = withShortPath(path, func(short string) error {
		conn, err = new(net.Dialer).DialContext(ctx, "unix", short)
		if op, ok := errors.AsType[*net.OpError](err); ok {
			return op.Err // without the short path, which means nothing to the caller
		}
		return err
	})
	return conn, err
}

// withShortPath calls f with a name for path that fits into a socket address. It reaches the directory of a
// long path through a file descriptor in /proc, or else through a temporary symbolic link.
func withShortPath(path string, f func(short string) error) error {
	if len(path) <= maxPath {
		if path != "" && path[0] == '@' { // Go would take it for an abstract socket, which has no permissions.
			return withShortPath("./"+path, f)
		}
		return f(path)
	}
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return err
	}
	if opened, err := os.Open(dir + "/."); err == nil { // The dot rejects anything but a directory.
		defer opened.Close()
		name := fmt.Sprintf("/proc/self/fd/%d", opened.Fd())
		short := filepath.Join(name, filepath.Base(path))
		if _, err := os.Stat(name); err == nil && len(short) <= maxPath {
			return f(short)
		}
	}
	parent := os.TempDir()
	if len(parent) > maxPath/2 {
		parent = "/tmp"
	}
	tmp, err := os.MkdirTemp(parent, "chord")
	if err != nil {
		return fmt.Errorf("a path of more than %d bytes needs a temporary directory: %w", maxPath, err)
	}
	defer os.RemoveAll(tmp) // It holds only the link.
	link := filepath.Join(tmp, "d")
	if err := os.Symlink(dir, link); err != nil {
		return err
	}
	short := filepath.Join(link, filepath.Base(path))
	if len(short) > maxPath {
		return errors.New("the socket's file name is too long")
	}
	return f(short)
}

// ErrInUse is the error of Listen for a live socket.
var ErrInUse = errors.New("another process listens on this socket")

// Listen creates a socket at path that its owner and its group can use. It replaces a socket that a dead
// process has left behind, but neither a live socket nor any other file.
func Listen(path string) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return nil, errors.New("the file exists and is not a socket; remove it, or choose another path")
		}
		conn, err := Dial(context.Background(), path)
		if err == nil {
			conn.Close() // Nothing was sent.
			return nil, ErrInUse
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return nil, fmt.Errorf("the socket exists and may be in use: %w", err)
		}
		if err := os.Remove(path); err != nil {
			return nil, err
		}
	}
	return newListener(path, 0o660, false)
}

// ListenOwner creates a socket at path that only this process's user and root can use. It replaces any file
// at path, so the caller must hold a lock on the directory.
func ListenOwner(path string) (net.Listener, error) {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return newListener(path, 0o600, true)
}

// Excludes reports whether the file at path belongs to another user than uid, so that it drops uid's connections
// if it is a socket from ListenOwner.
func Excludes(path string, uid int) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	owner, ok := ownerOf(info)
	return ok && !(&listener{addr: addr{ownerOnly: true}, owner: owner}).admits(uid)
}

type listener struct {
	*net.UnixListener
	addr  addr
	owner int // the user ID of this process
	file  fs.FileInfo
	close sync.Once
}

func newListener(path string, mode fs.FileMode, ownerOnly bool) (net.Listener, error) {
	l := &listener{addr: addr{path, ownerOnly}, owner: os.Geteuid()}
	err := withShortPath(path, func(short string) (err error) {
		l.UnixListener, err = listen(short, mode)
		return err
	})
	if err != nil {
		return nil, err
	}
	if l.file, err = os.Lstat(path); err != nil {
		return nil, errors.Join(err, l.UnixListener.Close())
	}
	return l, nil
}

// Accept implements net.Listener. An owner's socket drops other users' connections, in case someone has
// widened its permissions or the file system ignores them.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		uid, err := peerUID(c)
		if err == nil && l.admits(uid) {
			return &conn{c, l.addr, addr{name: fmt.Sprintf("unix:uid=%d", uid)}}, nil
		}
		c.Close() // Nothing was sent.
	}
}

func (l *listener) admits(uid int) bool { return !l.addr.ownerOnly || uid == l.owner || uid == 0 }

func (l *listener) Addr() net.Addr { return l.addr }

// Close removes the socket, unless another process has replaced it.
func (l *listener) Close() (err error) {
	l.close.Do(func() {
		if now, missing := os.Lstat(l.addr.name); missing == nil && os.SameFile(now, l.file) {
			_ = os.Remove(l.addr.name) // The next listener replaces a socket that remains.
		}
		err = l.UnixListener.Close()
	})
	return err
}

func peerUID(c *net.UnixConn) (uid int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	failed := raw.Control(func(fd uintptr) { uid, err = socketUID(int(fd)) })
	return uid, errors.Join(failed, err)
}

// PeerPID returns the process at the other end of a connection from Listen, or 0 if that is unknown, as for a process
// in another PID namespace.
func PeerPID(c net.Conn) (pid int) {
	accepted, ok := c.(*conn)
	if !ok {
		return 0
	}
	if raw, err := accepted.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { pid = socketPID(int(fd)) }) // It fails only if c is closed.
	}
	return pid
}

type conn struct {
	*net.UnixConn
	local, remote addr
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

// addr is the path of a socket, or the user at the other end of a connection.
type addr struct {
	name      string
	ownerOnly bool
}

func (a addr) Network() string { return "unix" }
func (a addr) String() string  { return a.name }

// OwnerOnly reports whether this is the address of a socket from ListenOwner. The HTTP API asks it of a
// connection's local address.
func (a addr) OwnerOnly() bool { return a.ownerOnly }
