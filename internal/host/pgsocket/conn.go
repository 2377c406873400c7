package pgsocket

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/base/printable"
	"github.com/chord-plugin/chord-plugin/internal/base/unixsock"
)

const (
	// startupTimeout is how long a new connection may take to send its first message, unless it is the host's. That
	// may be paused, and seals itself if it fails to connect while it loads its leases.
	startupTimeout = 10 * time.Second
	// slotTimeout is how long a connection beyond the limit waits for another to end. After a canceled request, the driver
	// opens a new connection before it has closed the old one.
	slotTimeout = 2 * time.Second
	// watchDelay is how long a statement runs before the connection is watched for its end. Most are done by then, and
	// need no second goroutine.
	watchDelay = 50 * time.Millisecond
	// drainTimeout is how long a stopping agent goes on writing a response. Hosts take half a listing for the whole.
	drainTimeout = 2 * time.Second
)

// The values of SQLSTATE that errors carry.
const (
	codeProtocol = "08P01"
	codeConflict = "40001"
	codeTooMany  = "53300"
	codeOther    = "58000"
)

// A conn is a connection from the host's pool. Only its own goroutine uses it, except where noted.
type conn struct {
	*wire
	s   *Server
	pid int
	// host is nil until the connection has sent a statement of a host. It is set under Server.mu.
	host *host
	// ctx ends with the connection.
	ctx    context.Context
	cancel context.CancelFunc
	// wanted is the context of writes. It also ends when another connection calls giveUp for a request to cancel.
	wanted context.Context
	giveUp context.CancelFunc
	// tracker may be nil. Other connections use it too, as they do the next three fields.
	tracker  unixsock.Tracker
	delivery delivery
	// driver is the result of driverOf.
	driver atomic.Int32
	// idleSince is when the connection began to wait for a request outside a transaction, in Unix seconds, or 0.
	idleSince atomic.Int64
	// watcher runs watchForEnd, which then signals watched. watching is set until stopWatching has ended that.
	watching bool
	watcher  *time.Timer
	watched  chan struct{}
	// occupied is set while the host's pool cannot expect the connection back soon. Other connections read it.
	occupied atomic.Bool
	// hasSlot is set while the connection counts toward Config.MaxConns, and abandoned while it counts in Server.abandoned.
	// watchForEnd changes them too, before it signals watched.
	hasSlot, abandoned bool

	prepared map[string]*statement
	portal   portal
	// failed is set from an error until the end of its request, whose other messages are skipped.
	failed bool
	// answered is set from when conn.answer has taken over the response until the end of its request.
	answered bool
	// probed is set once the driver has read an answer and left, so whatever is unread is the notice of conn.drains. Other
	// connections read it.
	probed atomic.Bool

	// statement is the host's count of statements at the last one of this connection.
	statement uint64
	// term is the host's term when that statement, or its transaction, began.
	term *claim
	// tx is nil outside a transaction.
	tx      *hosting.Tx
	txBegan time.Time
	// standbyTx is zero outside a transaction.
	standbyTx standbyTx
	// identities is the Store while the connection's last read was a standby's of identities. Other connections read it.
	identities atomic.Pointer[hosting.Store]
	// txUsed is set by the first statement within the transaction, and txWrote by its first write.
	txUsed, txWrote bool
	// essential and appliedEarly are set if hostkeys.IsEssential and IsAppliedEarly are true of a key of the current write
	// or transaction.
	essential, appliedEarly bool
	// rotatesPassword is set instead if the current write must stay, but must not end the term; see rotation.go.
	rotatesPassword bool
}

func newConn(s *Server, socket net.Conn) *conn {
	c := &conn{
		wire: newWire(socket, s.cfg.Node.Limits().MaxValueSize), s: s, pid: unixsock.PeerPID(socket),
		watched: make(chan struct{}, 1), prepared: map[string]*statement{}, tracker: unixsock.Track(socket),
	}
	c.ctx, c.cancel = context.WithCancel(s.ctx)
	c.wanted, c.giveUp = context.WithCancel(c.ctx)
	return c
}

func (c *conn) serve() {
	select {
	case c.s.slots <- struct{}{}:
		c.hasSlot = true
	default: // A request to cancel needs no slot, and the driver frees one only after it.
	}
	defer c.closeSocket()
	defer c.cancel()
	if !c.hasSlot || !c.s.isHost(c.pid) || !holds(awaitStartup) {
		_ = c.socket.SetReadDeadline(time.Now().Add(startupTimeout)) // A deadline fails only on a closed socket.
	}
	defer context.AfterFunc(c.ctx, c.interrupt)()

	msg, canceled, err := c.receiveStartup()
	switch {
	case err != nil:
	case msg == nil:
		c.s.cancel(canceled)
	case !c.awaitSlot():
		c.sendError("FATAL", codeTooMany, fmt.Errorf("the agent accepts %d connections; lower max_parallel in the "+
			"storage stanza, or raise the agent's limit on open files", c.s.cfg.MaxConns))
		c.flush()
	default:
		_ = c.socket.SetReadDeadline(time.Time{})
		key, unregister := c.s.register(c)
		defer unregister()
		c.greet(msg, key)
		err = c.serveRequests()
	}
	if malformed, ok := errors.AsType[malformedError](err); ok {
		c.sendError("FATAL", codeProtocol, fmt.Errorf("%w; %w", malformed, errNotADatabase))
		c.flush()
	}
	// When a transaction is canceled between two statements, the driver's goodbye races with the close.
	c.s.leave(c, errors.Is(err, errHungUp) && (c.tx == nil || !holds(spareDroppedTx)) && c.s.ctx.Err() == nil)
	if c.tx != nil && c.appliedEarly && holds(deposeDropped) {
		c.s.depose(c.term, notStored)
	}
	if c.tx != nil {
		c.noteDroppedTx()
		c.noteGivenUp()
	}
	c.endTx()
}

// awaitSlot reports whether the connection is within the limit, or comes within it soon.
func (c *conn) awaitSlot() bool {
	if c.hasSlot {
		return true
	}
	select {
	case c.s.slots <- struct{}{}:
		c.hasSlot = true
	case <-time.After(slotTimeout):
	case <-c.ctx.Done():
	}
	return c.hasSlot
}

// closeSocket makes room for another connection. It may be called again.
func (c *conn) closeSocket() {
	_ = c.socket.Close() // Nothing is buffered.
	if c.hasSlot {
		c.hasSlot = false
		<-c.s.slots
	}
}

// interrupt ends the connection once it has written its response.
func (c *conn) interrupt() {
	_ = c.socket.SetReadDeadline(time.Now())
	_ = c.socket.SetWriteDeadline(time.Now().Add(drainTimeout))
}

// greet accepts a connection. The socket's permissions are the only authentication.
func (c *conn) greet(startup *pgproto3.StartupMessage, key cancelKey) {
	if startup.ProtocolVersion != pgproto3.ProtocolVersion30 {
		c.send(&pgproto3.NegotiateProtocolVersion{})
	}
	c.send(&pgproto3.AuthenticationOk{})
	c.send(&pgproto3.ParameterStatus{Name: "client_encoding", Value: "UTF8"})
	c.send(&pgproto3.ParameterStatus{Name: "standard_conforming_strings", Value: "on"})
	c.send(&pgproto3.BackendKeyData{ProcessID: binary.BigEndian.Uint32(key[:4]), SecretKey: key[4:]})
	c.endRequest()
}

// serveRequests returns nil after a goodbye, or when the agent stops.
func (c *conn) serveRequests() error {
	for c.ctx.Err() == nil {
		msg, err := c.receive()
		if oversized, ok := errors.AsType[oversizedError](err); ok {
			c.s.cfg.Log.Warn("refused a write", "error", oversized) // operator migrate may not report it.
			c.fail(oversized)
			c.flush()
			if err := c.skip(oversized.size); err != nil {
				return err
			}
			continue
		}
		if err != nil {
			return err
		}
		if _, goodbye := msg.(*pgproto3.Terminate); goodbye {
			return nil
		}
		c.delivery.confirm()
		c.idleSince.Store(0)
		if !c.failed {
			c.fail(c.handle(msg))
		}
		switch msg.(type) {
		case *pgproto3.Sync, *pgproto3.Query:
			c.endRequest()
		default:
			if len(c.out) > maxMessage { // Only a request that never ends has that much to say so far.
				c.flush()
			}
		}
	}
	return nil
}

// fail reports the first error of a request. It does nothing with nil.
func (c *conn) fail(err error) {
	if err == nil || c.failed {
		return
	}
	c.failed = true
	code := codeOther
	if backend.CodeOf(err) == backend.TxnConflict {
		code = codeConflict
	}
	c.sendError("ERROR", code, err)
}

func (c *conn) sendError(severity, code string, err error) {
	// A message ends at a zero byte, which an invalid key may contain.
	c.send(&pgproto3.ErrorResponse{Severity: severity, Code: code, Message: printable.Line(err.Error())})
}

// endRequest sends the whole response in one write.
func (c *conn) endRequest() {
	status := byte('I')
	if c.tx != nil {
		status = 'T'
	} else {
		c.idleSince.Store(time.Now().Unix())
	}
	c.portal, c.failed = portal{}, false
	if c.answered {
		c.out, c.answered = c.out[:0], false
		return
	}
	c.send(&pgproto3.ReadyForQuery{TxStatus: status})
	c.flush()
}

// run executes a statement, and cancels it if the connection ends meanwhile. The whole request must have been read.
func (c *conn) run(st *statement, a args) (result, error) {
	if h := c.host; h != nil {
		c.s.mu.Lock()
		h.statements++
		c.statement = h.statements
		if c.tx == nil || !holds(txTerm) {
			c.term, c.essential, c.appliedEarly, c.rotatesPassword = h.term, false, false, false
		}
		c.s.mu.Unlock()
	}
	if c.watcher == nil {
		c.watcher = time.AfterFunc(watchDelay, c.watchForEnd)
	} else {
		c.watcher.Reset(watchDelay)
	}
	c.watching = true
	c.txUsed = c.tx != nil
	r, err := st.run(c, c.ctx, a)
	c.stopWatching()
	if c.abandoned {
		c.abandoned = false
		c.s.abandoned.Add(-1)
	}
	return r, err
}

// watchForEnd waits for input. While the driver waits for a response, it sends nothing but a goodbye.
func (c *conn) watchForEnd() {
	defer func() { c.watched <- struct{}{} }()
	next, err := c.in.Peek(1)
	if errors.Is(err, os.ErrDeadlineExceeded) || (err == nil && next[0] != 'X') {
		return
	}
	c.abandon(err != nil)
}

// abandon ends a connection during its statement. A write that has been sent goes on, and may have to be reverted. The
// host needs the connection's slot meanwhile, not least to renew its lock.
func (c *conn) abandon(hungUp bool) {
	if c.abandoned {
		return
	}
	c.s.leave(c, hungUp)
	c.cancel()
	c.abandoned = true
	c.s.abandoned.Add(1)
	c.closeSocket()
}

func (c *conn) stopWatching() {
	if !c.watching {
		return
	}
	c.watching = false
	if c.watcher.Stop() {
		return
	}
	_ = c.socket.SetReadDeadline(time.Now())
	<-c.watched
	_ = c.socket.SetReadDeadline(time.Time{})
}
