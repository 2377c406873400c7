package simnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"time"
)

// window is how many unread bytes block a writer.
const window = 4 << 20

// segment is one write on its way to the reader.
type segment struct {
	data []byte // nil ends the stream
	// due is when the segment arrives or, if it is lost, when it is sent again.
	due  time.Time
	lost bool
}

// conn is one end of a connection. It supports one reader and one writer at a time.
type conn struct {
	host           *Host
	addr           netip.AddrPort
	port           uint16 // the listener's
	peer           *conn
	inbox          []segment
	unread         int
	err            error // set once the connection is closed or broken
	reader, writer waiter
}

// waiter is a reader or writer that may block.
type waiter struct {
	deadline time.Time
	wake     chan struct{}
	timer    *time.Timer
}

func (w *waiter) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *waiter) expired() bool { return !w.deadline.IsZero() && !time.Now().Before(w.deadline) }

// wait unlocks n until a signal, the deadline or, unless it is zero, the given time.
func (w *waiter) wait(n *Network, until time.Time) {
	if until.IsZero() || !w.deadline.IsZero() && w.deadline.Before(until) {
		until = w.deadline
	}
	var timeout <-chan time.Time
	if !until.IsZero() {
		w.timer.Reset(time.Until(until))
		timeout = w.timer.C
	}
	n.mu.Unlock()
	defer n.mu.Lock()
	select {
	case <-w.wake:
	case <-timeout:
	}
}

func (h *Host) newConn(addr netip.AddrPort, port uint16) *conn {
	c := &conn{host: h, addr: addr, port: port}
	for _, w := range []*waiter{&c.reader, &c.writer} {
		w.wake, w.timer = make(chan struct{}, 1), time.NewTimer(0)
	}
	h.conns = append(h.conns, c)
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for {
		switch {
		case c.err != nil:
			return 0, c.err
		case c.reader.expired():
			return 0, os.ErrDeadlineExceeded
		case len(c.inbox) == 0:
			c.reader.wait(c.host.net, time.Time{})
		case time.Now().Before(c.inbox[0].due):
			c.reader.wait(c.host.net, c.inbox[0].due)
		case c.inbox[0].lost:
			c.retransmit()
		case c.inbox[0].data == nil:
			return 0, io.EOF
		default:
			n := copy(b, c.inbox[0].data)
			if c.inbox[0].data = c.inbox[0].data[n:]; len(c.inbox[0].data) == 0 {
				c.inbox = c.inbox[1:]
			}
			c.unread -= n
			c.peer.writer.signal()
			return n, nil
		}
	}
}

// retransmit has the peer send its lost segments again, up to the first one that is lost once more.
func (c *conn) retransmit() {
	if c.peer.host.off {
		c.inbox = nil
	}
	for i := range c.inbox {
		if s := &c.inbox[i]; s.lost {
			if *s = c.peer.transmit(s.data); s.lost {
				return
			}
		}
	}
}

func (c *conn) transmit(data []byte) segment {
	delay, ok := c.host.send(c.peer.host, c.port, data)
	if !ok {
		delay = retransmitAfter
	}
	return segment{data: data, due: time.Now().Add(delay), lost: !ok}
}

func (c *conn) push(s segment) {
	c.peer.unread += len(s.data)
	if c.peer.err != nil {
		return
	}
	if c.peer.inbox = append(c.peer.inbox, s); len(c.peer.inbox) == 1 {
		c.peer.reader.signal()
	}
}

func (c *conn) Write(b []byte) (int, error) {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for {
		switch {
		case c.err != nil:
			return 0, c.err
		case c.writer.expired():
			return 0, os.ErrDeadlineExceeded
		case len(b) == 0:
			return 0, nil
		case c.peer.unread < window:
			s := c.transmit(bytes.Clone(b))
			if c.push(s); !s.lost && c.peer.host.off {
				c.fail(syscall.ECONNRESET) // the peer's machine has restarted
			}
			return len(b), nil
		case c.peer.err != nil && !c.peer.host.off:
			return 0, syscall.EPIPE
		}
		c.writer.wait(c.host.net, time.Time{})
	}
}

func (c *conn) Close() error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	c.close()
	return nil
}

func (c *conn) close() {
	if c.err == nil && !c.host.off {
		c.push(c.transmit(nil))
	}
	c.fail(net.ErrClosed)
	c.host.conns = slices.DeleteFunc(c.host.conns, func(o *conn) bool { return o == c })
}

func (c *conn) fail(err error) {
	c.err, c.inbox = err, nil
	c.reader.signal()
	c.writer.signal()
	c.peer.writer.signal()
}

func (c *conn) LocalAddr() net.Addr                { return net.TCPAddrFromAddrPort(c.addr) }
func (c *conn) RemoteAddr() net.Addr               { return c.peer.LocalAddr() }
func (c *conn) SetDeadline(t time.Time) error      { return c.setDeadline(t, &c.reader, &c.writer) }
func (c *conn) SetReadDeadline(t time.Time) error  { return c.setDeadline(t, &c.reader) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writer) }

func (c *conn) setDeadline(t time.Time, of ...*waiter) error {
	c.host.net.mu.Lock()
	defer c.host.net.mu.Unlock()
	for _, w := range of {
		w.deadline = t
		w.signal()
	}
	return nil
}
