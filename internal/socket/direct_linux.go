//go:build !race

package socket

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// most is how many bytes one system call moves. The collector waits for its end.
const most = 256 << 10

// stream is a connection of TCP, or of a Unix socket.
type stream interface {
	net.Conn
	syscall.Conn
	CloseWrite() error // net/http ends its answers so
}

// Direct returns c with reads and writes that the scheduler is not told of, if it is one of TCP or
// of a Unix socket.
func Direct(c net.Conn) net.Conn {
	switch c.(type) {
	case *net.TCPConn, *net.UnixConn: // not what wraps one, and has reads of its own
	default:
		return c
	}
	d := &direct{stream: c.(stream)}
	var err error
	if d.raw, err = d.SyscallConn(); err != nil {
		return c // it is closed, and says so
	}
	d.in.try, d.out.try = d.in.read, d.out.write
	return d
}

type direct struct {
	stream
	raw     syscall.RawConn
	in, out transfer
}

// transfer is the read or the write that is under way.
type transfer struct {
	mu    sync.Mutex
	try   func(fd uintptr) (ended bool) // made once
	bytes []byte
	moved int
	errno syscall.Errno
}

func (d *direct) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return d.stream.Read(b)
	}
	n, err := d.carryOut(&d.in, "read", d.raw.Read, b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (d *direct) Write(b []byte) (int, error) {
	return d.carryOut(&d.out, "write", d.raw.Write, b)
}

// carryOut tries until the transfer has ended; between tries, when waits for the socket. Its errors
// are those of package net.
func (d *direct) carryOut(t *transfer, op string, when func(try func(fd uintptr) bool) error, b []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.bytes, t.moved, t.errno = b, 0, 0
	err := when(t.try)
	t.bytes = nil
	if failed, ok := err.(*net.OpError); ok {
		failed.Op = op
	} else if t.errno != 0 {
		err = &net.OpError{Op: op, Net: d.LocalAddr().Network(), Source: d.LocalAddr(), Addr: d.RemoteAddr(), Err: os.NewSyscallError(op, t.errno)}
	}
	return t.moved, err
}

func (t *transfer) read(fd uintptr) bool { return t.call(syscall.SYS_READ, fd) }

func (t *transfer) write(fd uintptr) bool {
	for t.moved < len(t.bytes) && t.errno == 0 {
		if !t.call(syscall.SYS_WRITE, fd) {
			return false
		}
	}
	return true
}

// call makes one system call for the bytes that are left. It reports false if the socket is not ready.
func (t *transfer) call(number, fd uintptr) bool {
	left := t.bytes[t.moved:]
	for {
		n, _, errno := syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&left[0])), uintptr(min(len(left), most)))
		switch errno {
		case 0:
			t.moved += int(n)
		case syscall.EINTR:
			continue
		case syscall.EAGAIN:
			return false
		default:
			t.errno = errno
		}
		return true
	}
}
