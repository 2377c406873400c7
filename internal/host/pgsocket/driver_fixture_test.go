package pgsocket

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// A trackedSocket is the agent's end of a connection that buffers and reports as a Unix socket does on Linux.
type trackedSocket struct {
	// Conn is nil. The agent does not call the remaining methods.
	net.Conn
	// noticed wakes Await. A script thus decides how much happens before the agent looks.
	noticed chan struct{}
	// The lock of changed guards the rest.
	changed            *sync.Cond
	in, out            bytes.Buffer
	closed, peerClosed bool
	deadline           time.Time
}

func (s *trackedSocket) change(f func()) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	f()
	s.changed.Broadcast()
}

func (s *trackedSocket) is(f func() bool) bool {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	return f()
}

func (s *trackedSocket) Read(b []byte) (int, error) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	for {
		switch {
		case s.closed:
			return 0, net.ErrClosed
		case !s.deadline.IsZero() && !time.Now().Before(s.deadline):
			return 0, os.ErrDeadlineExceeded
		case s.in.Len() > 0:
			return s.in.Read(b)
		case s.peerClosed:
			return 0, io.EOF
		}
		s.changed.Wait()
	}
}

func (s *trackedSocket) Write(b []byte) (int, error) {
	s.changed.L.Lock()
	defer s.changed.L.Unlock()
	if s.peerClosed {
		return 0, syscall.EPIPE
	}
	return s.out.Write(b)
}

func (s *trackedSocket) Close() error {
	s.change(func() { s.closed = true })
	return nil
}

// SetReadDeadline sets no timer, because the agent waits for a deadline only on a connection that never starts up.
func (s *trackedSocket) SetReadDeadline(at time.Time) error {
	s.change(func() { s.deadline = at })
	return nil
}

func (s *trackedSocket) SetWriteDeadline(time.Time) error { return nil }

func (s *trackedSocket) Unread() bool {
	return s.is(func() bool { return s.out.Len() > 0 && !s.peerClosed })
}

func (s *trackedSocket) Discarded() bool {
	return s.is(func() bool { return s.out.Len() > 0 && s.peerClosed })
}

func (s *trackedSocket) HasInput() bool { return s.is(func() bool { return s.in.Len() > 0 }) }

func (s *trackedSocket) Await(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-s.noticed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A driver is one connection of a host, whose steps a script chooses.
type driver struct {
	agent  *agent
	socket *trackedSocket
	key    pgproto3.CancelRequest
	// statement is the name of its put, by which the agent recognizes pgx.
	statement string
}

const pgxStatement, otherStatement = "stmtcache_1", "put"

func startDriver(a *agent, statement string) *driver {
	socket := &trackedSocket{noticed: make(chan struct{}, 1), changed: sync.NewCond(&sync.Mutex{})}
	d := &driver{agent: a, socket: socket, statement: statement}
	a.listener.conns <- socket
	d.send(startup, &pgproto3.Parse{Name: statement, Query: hostsql.Put}, &pgproto3.Sync{})
	socket.change(func() {
		for responses := pgproto3.NewFrontend(&socket.out, nil); d.key.SecretKey == nil; {
			msg, err := responses.Receive()
			require.NoError(a.t, err)
			if key, ok := msg.(*pgproto3.BackendKeyData); ok {
				d.key = pgproto3.CancelRequest{ProcessID: key.ProcessID, SecretKey: key.SecretKey}
			}
		}
	})
	d.read()
	return d
}

func (d *driver) send(msgs ...pgproto3.FrontendMessage) {
	d.socket.change(func() { d.socket.in.Write(encode(msgs...)) })
	synctest.Wait()
}

// put sends a write of a key without a folder, and leaves its answer unread.
func (d *driver) put(key, value string) {
	d.send(&pgproto3.Bind{
		PreparedStatement: d.statement, ParameterFormatCodes: []int16{pgproto3.BinaryFormat},
		Parameters: [][]byte{{}, []byte("/"), []byte(key), []byte(value)},
	}, &pgproto3.Execute{}, &pgproto3.Sync{})
}

func (d *driver) read() { d.socket.change(d.socket.out.Reset) }

func (d *driver) sayGoodbye() { d.send(&pgproto3.Terminate{}) }

func (d *driver) close() { d.socket.change(func() { d.socket.peerClosed = true }) }

func (d *driver) cancel() {
	require.Nil(d.agent.t, dial(d.agent.t, d.agent).request(&d.key))
}

func (d *driver) stall() { sleep(d.agent.t.Context(), receiptTimeout+time.Second) }

// keepReading reads whatever the agent sends within a period.
func (d *driver) keepReading(period time.Duration) {
	for end := time.Now().Add(period); time.Now().Before(end); sleep(d.agent.t.Context(), time.Millisecond) {
		d.read()
		d.beNoticed()
	}
}

// beNoticed lets the agent see the steps so far.
func (d *driver) beNoticed() {
	select {
	case d.socket.noticed <- struct{}{}:
	default:
	}
	synctest.Wait()
}
