package unixsock

import (
	"context"
	"net"
)

// A Tracker tells what the peer of a connection has done with the bytes that were sent to it.
type Tracker interface {
	// Unread reports whether the peer is still connected, and has yet to read something. Any goroutine may call it.
	Unread() bool
	// Discarded reports whether the peer has closed the connection without having read everything. The result is valid
	// after Unread has returned false, and only once. A read at the end of the input also uses it up.
	Discarded() bool
	// HasInput reports whether the peer has sent something that has not been read.
	HasInput() bool
	// Await waits until done returns true, or ctx ends. It calls done whenever the peer has read, written or closed.
	// Nothing may write to the connection meanwhile, and its write deadline is cleared.
	Await(ctx context.Context, done func() bool) error
}

// Track returns the Tracker of a connection from Listen, or nil if the system cannot provide one. A simulated
// connection can be its own Tracker.
func Track(c net.Conn) Tracker {
	if accepted, ok := c.(*conn); ok {
		return newTracker(accepted.UnixConn)
	}
	t, _ := c.(Tracker)
	return t
}
