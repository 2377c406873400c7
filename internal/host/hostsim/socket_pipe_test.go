package hostsim

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"
)

// A process owns the ends of some connections. Its death closes them, and its pause stops their reads and writes.
type process struct {
	mu           sync.Mutex
	ends         map[*end]bool
	dead, paused bool
	// trap, if not nil, pauses the process just before it sends these bytes.
	trap []byte
	// drains is set if the process reads on after a goodbye, as pgx does from version 5.11 on.
	drains bool
	// cancelLag returns how long a host takes to send a request to cancel.
	cancelLag func() time.Duration
	// alive ends with the process, and so does that lag, because nothing waits for the goroutine that sends the request.
	alive context.Context
	die   context.CancelFunc
}

// These begin two messages of the driver.
var (
	goodbye       = []byte{'X', 0, 0, 0, 4}
	cancelRequest = []byte{0, 0, 0, 16, 4, 210, 22, 46}
)

func newProcess() *process {
	alive, die := context.WithCancel(context.Background())
	return &process{ends: map[*end]bool{}, alive: alive, die: die}
}

// change calls f under the lock, and returns the open ends.
func (p *process) change(f func()) (ends []*end) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	for e := range p.ends {
		ends = append(ends, e)
	}
	return ends
}

func (p *process) kill() {
	for _, e := range p.change(func() { p.dead = true }) {
		e.Close()
	}
	p.die()
}

func (p *process) pause() { p.change(func() { p.paused = true }) }

func (p *process) pauseBefore(message string) { p.change(func() { p.trap = []byte(message) }) }

func (p *process) wake() {
	for _, e := range p.change(func() { p.paused, p.trap = false, nil }) {
		e.notify()
	}
}

func (p *process) isDead() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.dead
}

// runs reports whether the process gets to read, or to send a message.
func (p *process) runs(message []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.trap != nil && bytes.Contains(message, p.trap) {
		p.paused = true
	}
	return !p.paused && !p.dead
}

// An end is one side of a connection. Like a Unix socket, and unlike net.Pipe, it buffers what the peer has not read.
type end struct {
	owner *process
	peer  *end
	// peerActed wakes Await.
	peerActed chan struct{}
	// changed is shared with the peer. Its lock guards the rest.
	changed *sync.Cond
	unread  bytes.Buffer
	closed  bool
	// deaf is set once the owner will read no more.
	deaf          bool
	reads, writes deadline
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// connect returns both ends of a new connection. That of a dead process is closed.
func connect(client, server *process) (*end, *end) {
	changed := sync.NewCond(&sync.Mutex{})
	a, b := &end{owner: client, changed: changed}, &end{owner: server, changed: changed}
	a.peer, b.peer = b, a
	for _, e := range []*end{a, b} {
		e.peerActed = make(chan struct{}, 1)
		e.owner.change(func() { e.owner.ends[e] = true })
		if e.owner.isDead() {
			e.Close()
		}
	}
	return a, b
}

func (e *end) notify() {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	e.changed.Broadcast()
}

// await waits until the end is ready. The caller holds the lock. Deadlines apply to a paused process too, because
// database/sql waits for a canceled call under a mutex, which would stop the virtual time.
func (e *end) await(d *deadline, ready func() bool) error {
	for {
		switch {
		case e.closed:
			return net.ErrClosed
		case d.passed():
			return os.ErrDeadlineExceeded
		case ready():
			return nil
		}
		e.changed.Wait()
	}
}

func (e *end) Read(b []byte) (int, error) {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	if e.deaf {
		return 0, io.EOF
	}
	err := e.await(&e.reads, func() bool { return (e.unread.Len() > 0 || e.peer.closed) && e.owner.runs(nil) })
	if err != nil {
		return 0, err
	}
	if e.unread.Len() == 0 {
		return 0, io.EOF
	}
	e.notifyTracker()
	return e.unread.Read(b)
}

func (e *end) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, cancelRequest) {
		wait(e.owner.alive, e.owner.cancelLag())
	}
	runtime.Gosched() // The driver's goodbye can lose a race with the deadline that a canceled context sets.
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	if err := e.await(&e.writes, func() bool { return e.owner.runs(b) }); err != nil {
		return 0, err
	}
	if e.peer.closed {
		return 0, syscall.EPIPE
	}
	transcript.note(b)
	e.deaf = bytes.Equal(b, goodbye) && !e.owner.drains
	e.changed.Broadcast()
	e.notifyTracker()
	return e.peer.unread.Write(b)
}

func (e *end) Close() error {
	e.owner.change(func() { delete(e.owner.ends, e) })
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	e.closed = true
	e.notifyTracker()
	e.changed.Broadcast()
	return nil
}

func (e *end) notifyTracker() {
	select {
	case e.peer.peerActed <- struct{}{}:
	default:
	}
}

// Await and the next three methods tell what Linux tells about a Unix socket.
func (e *end) Await(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-e.peerActed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (e *end) HasInput() bool {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	return e.unread.Len() > 0
}

func (e *end) Unread() bool {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	return e.peer.unread.Len() > 0 && !e.peer.closed
}

func (e *end) Discarded() bool {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	return e.peer.unread.Len() > 0 && e.peer.closed
}

func (e *end) set(d *deadline, at time.Time) error {
	e.changed.L.Lock()
	defer e.changed.L.Unlock()
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: at}
	if !at.IsZero() {
		d.timer = time.AfterFunc(time.Until(at), e.notify)
	}
	return nil
}

func (e *end) SetReadDeadline(at time.Time) error  { return e.set(&e.reads, at) }
func (e *end) SetWriteDeadline(at time.Time) error { return e.set(&e.writes, at) }

func (e *end) SetDeadline(at time.Time) error {
	_ = e.SetReadDeadline(at) // It cannot fail.
	return e.SetWriteDeadline(at)
}

var socketAddr = &net.UnixAddr{Net: "unix", Name: "simulated"}

func (*end) LocalAddr() net.Addr  { return socketAddr }
func (*end) RemoteAddr() net.Addr { return socketAddr }

// A listener is the socket of an agent's process.
type listener struct {
	owner    *process
	incoming chan net.Conn
	closed   chan struct{}
}

func newListener() *listener {
	return &listener{newProcess(), make(chan net.Conn), make(chan struct{})}
}

func (l *listener) dial(from *process) (net.Conn, error) {
	if l.owner.isDead() {
		return nil, syscall.ECONNREFUSED
	}
	client, server := connect(from, l.owner)
	select {
	case l.incoming <- server:
	case <-l.closed:
		server.Close()
	}
	return client, nil
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.incoming:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	close(l.closed)
	return nil
}

func (*listener) Addr() net.Addr { return socketAddr }
