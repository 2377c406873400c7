// Package connlimit bounds the resources that clients can consume in an HTTP server before it has admitted
// them: open connections, unfinished TLS handshakes and headers, and requests that do not hold one of the
// handler's slots. It also bounds the file descriptors of all connections together.
//
// net/http bounds each connection but not their sum, and opening one requires no token. When a limit is
// exceeded, this package closes the connection that has waited longest. Refusing new connections instead
// would let the first client lock out all others.
package connlimit

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// Limits bounds the connections and requests that have not been admitted.
type Limits struct {
	// Open is how many connections may be open in all, with or without an admitted request.
	Open int
	// Conns is how many connections may be open without a request in progress.
	Conns int
	// Bytes bounds what those connections have sent since their last request, together with the
	// memory of the requests that were not admitted. The large headers of admitted requests have
	// a second budget of this size.
	Bytes int
}

// The estimated memory of a request without its header, and of a header field without its text.
const (
	requestCost = 16 << 10
	fieldCost   = 100
)

// slotCost is the memory of a request that the handler's slots account for. A header beyond it is large.
const slotCost = requestCost + 8<<10

// A Priority says how many 32nds of Limits.Open may have admitted requests before a request is refused.
// The last sixteenth lets new callers connect and get an answer.
type Priority int

const (
	// Low is for requests that may last for minutes.
	Low Priority = 26
	// Normal is for reads and writes.
	Normal Priority = 28
	// Renewal is for requests that keep a lock alive.
	Renewal Priority = 29
	// High is for monitoring and backups.
	High Priority = 30
)

// Apply makes s enforce the limits, and returns the listener to serve instead of l. It sets the
// ConnState and ConnContext of s and wraps its Handler, which must call Admit.
func Apply(s *http.Server, l net.Listener, limits Limits) net.Listener {
	t := &tracker{Listener: l, limits: limits, handler: s.Handler}
	s.Handler, s.ConnState = t, t.connState
	s.ConnContext = func(ctx context.Context, nc net.Conn) context.Context {
		return context.WithValue(ctx, connKey{}, connOf(nc))
	}
	return t
}

// Admit protects the request of ctx from having its connection closed, because the handler bounds it from now
// on. Unless Admit fails, the handler must call Release before it returns. Both do nothing on a server without
// limits.
func Admit(ctx context.Context, p Priority) (err error) {
	withRequest(ctx, func(t *tracker, req *request) {
		switch {
		case req.conn.admitted == 0 && t.busy >= t.limits.Open*int(p)/32:
			err = fmt.Errorf("%d connections have requests in progress, and the node's limit on open files allows no more; try again, or raise that limit", t.busy)
		case t.largeHeaders+req.cost-slotCost > t.limits.Bytes:
			err = errors.New("too many requests with large headers are in progress; try again, or send a smaller header")
		default:
			t.count(req, 1)
		}
	})
	return err
}

// Release undoes Admit.
func Release(ctx context.Context) {
	withRequest(ctx, func(t *tracker, req *request) { t.count(req, -1) })
}

// Send writes the response to a request that is not admitted, and counts it against Limits.Bytes until the
// request ends. It ignores errors, which mean that the client is gone.
func Send(w http.ResponseWriter, r *http.Request, body []byte) {
	withRequest(r.Context(), func(t *tracker, req *request) { t.charge(&req.charge, min(len(body), t.limits.Bytes/2)) })
	_, _ = w.Write(body)
}

// withRequest calls change under the tracker's lock, if ctx belongs to a server with limits.
func withRequest(ctx context.Context, change func(*tracker, *request)) {
	if req, ok := ctx.Value(requestKey{}).(*request); ok {
		t := req.conn.tracker
		t.update(func() { change(t, req) })
	}
}

type (
	connKey    struct{}
	requestKey struct{}
)

// A tracker is the listener and the outermost handler of a server.
type tracker struct {
	net.Listener
	limits  Limits
	handler http.Handler

	mu sync.Mutex
	// waiting holds the connections without a request, and charges holds everything that counts against
	// Limits.Bytes. Both are ordered oldest first.
	waiting, charges list.List
	bytes            int
	// spare holds the connections without an admitted request, the least recently used first, and busy
	// counts the others.
	spare list.List
	busy  int
	// largeHeaders is the memory of admitted requests beyond slotCost each.
	largeHeaders int
}

// A charge is the memory used by a connection or by one of its requests.
type charge struct {
	conn    *conn
	bytes   int
	element *list.Element
}

// A request is charged unless it is admitted. The web UI has a request admitted once for each call of the API.
type request struct {
	charge
	cost, admitted int
}

// Accept implements net.Listener.
func (t *tracker) Accept() (net.Conn, error) {
	inner, err := t.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: inner, tracker: t}
	c.received.conn = c
	return c, nil
}

func (t *tracker) connState(nc net.Conn, state http.ConnState) {
	c := connOf(nc)
	t.update(func() {
		if t.forget(c); state == http.StateNew || state == http.StateIdle {
			t.wait(c)
		}
		c.closed = c.closed || state == http.StateClosed || state == http.StateHijacked
		t.touch(c)
	})
}

// ServeHTTP charges a request until it is admitted or answered.
func (t *tracker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c, cost := r.Context().Value(connKey{}).(*conn), costOf(r)
	req := &request{charge: charge{conn: c}, cost: cost}
	t.update(func() { t.charge(&req.charge, cost) })
	defer t.update(func() {
		t.release(&req.charge)
		// net/http keeps the request until the response has been sent and any unread body has arrived. The
		// connection's next state change ends this charge.
		if r.ProtoMajor == 1 {
			t.charge(&c.received, cost)
		}
	})
	t.handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, req)))
	if r.ProtoMajor > 1 {
		// A stream whose client opens no window keeps its request after the handler has returned.
		_ = http.NewResponseController(w).Flush() // If it fails, the stream is over.
	}
}

func costOf(r *http.Request) int {
	cost := requestCost + len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			cost += fieldCost + len(name) + len(value)
		}
	}
	return cost
}

// update runs change under the lock, and then closes connections until the limits hold. The
// methods below it need that lock.
func (t *tracker) update(change func()) {
	var evicted []*conn
	t.mu.Lock()
	change()
	for t.bytes > t.limits.Bytes {
		oldest := t.charges.Front().Value.(*charge)
		t.release(oldest)
		evicted = append(evicted, oldest.conn)
	}
	for t.waiting.Len() > t.limits.Conns {
		oldest := t.waiting.Front().Value.(*conn)
		t.forget(oldest)
		evicted = append(evicted, oldest)
	}
	for _, c := range evicted {
		c.closed = true
		t.touch(c)
	}
	for t.spare.Len() > max(t.limits.Open-t.busy, 0) {
		oldest := t.spare.Front().Value.(*conn)
		oldest.closed = true
		t.forget(oldest)
		t.touch(oldest)
		evicted = append(evicted, oldest)
	}
	t.mu.Unlock()
	for _, c := range evicted {
		c.Close() // The server notices when a read or a write fails.
	}
}

// touch makes c the newest spare connection, or removes it from those if it is busy or closed.
func (t *tracker) touch(c *conn) {
	switch spare := c.admitted == 0 && !c.closed; {
	case spare && c.spare == nil:
		c.spare = t.spare.PushBack(c)
	case spare:
		t.spare.MoveToBack(c.spare)
	case c.spare != nil:
		t.spare.Remove(c.spare)
		c.spare = nil
	}
}

// count changes the number of a request's admissions by delta.
func (t *tracker) count(req *request, delta int) {
	c := req.conn
	t.busy += min(c.admitted+delta, 1) - min(c.admitted, 1)
	t.largeHeaders += delta * max(req.cost-slotCost, 0)
	c.admitted, req.admitted = c.admitted+delta, req.admitted+delta
	t.touch(c)
	if t.release(&req.charge); req.admitted == 0 {
		t.charge(&req.charge, req.cost)
	}
}

func (t *tracker) wait(c *conn) {
	c.element = t.waiting.PushBack(c)
	c.waits.Store(true)
}

func (t *tracker) forget(c *conn) {
	if c.element != nil {
		t.waiting.Remove(c.element)
	}
	c.element = nil
	c.waits.Store(false)
	t.release(&c.received)
}

func (t *tracker) charge(c *charge, bytes int) {
	if c.conn.closed {
		return // Its shutdown must not evict other connections.
	}
	if c.element == nil {
		c.element = t.charges.PushBack(c)
	}
	c.bytes, t.bytes = c.bytes+bytes, t.bytes+bytes
}

func (t *tracker) release(c *charge) {
	if c.element != nil {
		t.charges.Remove(c.element)
	}
	t.bytes -= c.bytes
	c.element, c.bytes = nil, 0
}

// A conn is an accepted connection that counts what it receives between requests.
type conn struct {
	net.Conn
	tracker *tracker
	// waits mirrors element, so that the reads of a request's body do not take the lock.
	waits atomic.Bool

	// These are guarded by the tracker's lock. element is the position in tracker.waiting.
	element  *list.Element
	received charge
	closed   bool
	// spare is the position in tracker.spare. admitted counts the admitted requests.
	spare    *list.Element
	admitted int
}

// connOf returns the accepted connection under one that the server has wrapped.
func connOf(nc net.Conn) *conn {
	if secured, ok := nc.(*tls.Conn); ok {
		nc = secured.NetConn()
	}
	return nc.(*conn)
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.waits.Load() {
		c.tracker.update(func() {
			if c.element != nil {
				c.tracker.charge(&c.received, n)
			}
		})
	}
	return n, err
}

// CloseWrite lets net/http end a response cleanly before it closes a connection with unread data.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
