package unixsock

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// recheckInterval is how often Await looks at its context and its condition if no event wakes it.
const recheckInterval = 50 * time.Millisecond

// kernelTracks tries the kernel's reports once. A sandbox that emulates Linux may answer the same calls with zero.
var kernelTracks = sync.OnceValue(func() bool {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(pair[0])
	_, err = unix.Write(pair[0], []byte{0})
	queued := err == nil && unread(pair[0]) && hasInput(pair[1])
	_ = unix.Close(pair[1]) // The next line checks its effect.
	return queued && !unread(pair[0]) && discarded(pair[0])
})

// unread looks at the memory that the sent bytes occupy. The kernel still counts one byte while it wakes the sender.
func unread(fd int) bool {
	n, err := unix.IoctlGetUint32(fd, unix.SIOCOUTQ)
	return err == nil && n > 1
}

func hasInput(fd int) bool {
	n, err := unix.IoctlGetUint32(fd, unix.SIOCINQ)
	return err == nil && n > 0
}

// discarded relies on the order in which the kernel closes a socket: it sets the peer's error, and then frees the bytes.
func discarded(fd int) bool {
	code, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR)
	return err == nil && unix.Errno(code) == unix.ECONNRESET
}

type kernelTracker struct {
	socket *net.UnixConn
	raw    syscall.RawConn
}

func newTracker(socket *net.UnixConn) Tracker {
	raw, err := socket.SyscallConn()
	if err != nil || !kernelTracks() {
		return nil
	}
	return kernelTracker{socket, raw}
}

func (t kernelTracker) Unread() bool    { return t.ask(unread) }
func (t kernelTracker) Discarded() bool { return t.ask(discarded) }
func (t kernelTracker) HasInput() bool  { return t.ask(hasInput) }

func (t kernelTracker) ask(question func(fd int) bool) (yes bool) {
	_ = t.raw.Control(func(fd uintptr) { yes = question(int(fd)) }) // It fails only if the socket is closed.
	return yes
}

// Await waits as a writer does, because the kernel wakes writers when the peer has read.
func (t kernelTracker) Await(ctx context.Context, done func() bool) error {
	defer t.socket.SetWriteDeadline(time.Time{})
	for {
		_ = t.socket.SetWriteDeadline(time.Now().Add(recheckInterval)) // On a closed socket, the next call fails too.
		err := t.raw.Write(func(uintptr) bool { return done() })
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
