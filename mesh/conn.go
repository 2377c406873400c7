package mesh

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// writeChunk bounds the bytes of one write.
	writeChunk = 256 << 10
	// smallBatch is the queue size below which the writer yields once before it writes, so that frames that
	// are about to be queued can share the write.
	smallBatch = 4 << 10
)

// errGoodbye means that the peer closed the connection gracefully.
var errGoodbye = errors.New("the peer closed the connection")

// Conn is the direct connection to one peer (js2p's chord_connection).
type Conn struct {
	m         *Mesh
	nc        net.Conn
	raw       net.Conn // nc, or the connection below its TLS layer
	in        *frameReader
	id        ring.ID
	node      ring.Node
	outgoing  bool
	level     int    // highest level that the peer supports
	ringLevel int    // level at which the peer worked when it connected
	hadRing   bool   // the peer was in a ring then
	start     uint64 // the peer's incarnation number
	returning bool   // the peer is not known to have been admitted yet; guarded by Mesh.mu
	boot      uint64 // identifies the peer's process
	seq       uint64 // sequence number of the peer's hello
	since     time.Duration
	peer      atomic.Pointer[Peer]
	traffic   *traffic
	chains    [][]*x509.Certificate // of the peer; nil without TLS

	rtt      atomic.Int64 // smoothed, in nanoseconds; 0 if not measured yet
	lastRTT  atomic.Int64 // the last sample, in nanoseconds
	minRTT   atomic.Int64 // the shortest of samples, in nanoseconds
	lastRead atomic.Int64 // when bytes last arrived, on Mesh.now's clock
	writing  atomic.Int64 // when the current write began; 0 if there is none
	sent     atomic.Bool  // a frame other than a ping or pong was sent since lastRead
	// pingedAt is when the first ping since the last read was sent. Only keepAlive uses it.
	pingedAt time.Duration
	// samples holds the latest round-trip times, newest first. Only the reader uses it.
	samples []time.Duration

	mu       sync.Mutex
	cond     sync.Cond // signals work for the writer
	queue    []byte    // frames to be written
	frames   int       // number of frames in queue
	inFlight int       // bytes being written
	closed   bool      // no more frames are accepted
	draining bool      // closed, but the queue is still being written
	err      error     // why it was closed
}

func (m *Mesh) newConn(nc net.Conn, in *frameReader, theirs *hello, outgoing bool) *Conn {
	raw := nc
	var chains [][]*x509.Certificate
	if tc, ok := nc.(*tls.Conn); ok {
		// Closing the TLS connection may block on a peer that is not reading. The goodbye frame serves the
		// purpose of TLS's close alert.
		raw, chains = tc.NetConn(), tc.ConnectionState().VerifiedChains
	}
	c := &Conn{m: m, nc: nc, raw: raw, chains: chains, in: in, id: theirs.Peer.ID, node: theirs.Peer.ID.Node(), outgoing: outgoing,
		level: theirs.Level, ringLevel: theirs.RingLevel, hadRing: theirs.Peer.RingID != "",
		start: theirs.Start, returning: theirs.Returning, boot: theirs.Boot, seq: theirs.Seq, since: m.now(), traffic: new(traffic)}
	c.cond.L = &c.mu
	c.peer.Store(&theirs.Peer)
	c.lastRead.Store(int64(c.since))
	in.max = m.cfg.MaxFrame
	in.onRead = func() {
		c.lastRead.Store(int64(m.now()))
		c.sent.Store(false)
	}
	return c
}

// Peer returns the node at the other end.
func (c *Conn) Peer() Peer { return *c.peer.Load() }

// Outgoing reports whether this node dialed the connection.
func (c *Conn) Outgoing() bool { return c.outgoing }

// RTT returns the smoothed round-trip time of pings, or 0 before the first pong.
func (c *Conn) RTT() time.Duration { return time.Duration(c.rtt.Load()) }

// LastRTT returns the round-trip time of the last answered ping, or 0 before the first pong.
func (c *Conn) LastRTT() time.Duration { return time.Duration(c.lastRTT.Load()) }

// Queued returns the number of bytes that are queued or being written.
func (c *Conn) Queued() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.queue) + c.inFlight
}

// errConnClosed means that the connection accepts no more frames. Callers translate it into the appropriate
// exported error.
var errConnClosed = errors.New("the connection is closed")

// enqueue hands a frame to the writer. It never blocks.
func (c *Conn) enqueue(o *outgoing) error {
	n := o.size()
	if n-lengthBytes > c.m.cfg.MaxFrame {
		return fmt.Errorf("%w: frame has %d bytes, the limit is %d", ErrTooLarge, n-lengthBytes, c.m.cfg.MaxFrame)
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return errConnClosed
	}
	if len(c.queue)+c.inFlight+n > c.m.cfg.MaxQueueBytes {
		c.mu.Unlock()
		c.m.stats.queueFull.Add(1)
		return ErrQueueFull
	}
	if o.kind != kindPing && o.kind != kindPong {
		c.sent.Store(true)
	}
	first := len(c.queue) == 0
	c.queue = o.append(growBuffer(c.queue, n))
	c.frames++
	c.mu.Unlock()
	if first {
		c.cond.Signal()
	}
	return nil
}

// writeLoop writes the whole queue as one batch at a time, until the connection is closed.
func (c *Conn) writeLoop() {
	defer c.m.wg.Done()
	defer c.traffic.loops.Add(-1)
	var batch []byte
	c.mu.Lock()
	for {
		for len(c.queue) == 0 && !c.closed {
			batch, c.queue = recycle(batch), recycle(c.queue)
			c.cond.Wait()
		}
		if n := len(c.queue); n > 0 && n < smallBatch && !c.closed {
			c.mu.Unlock()
			runtime.Gosched()
			c.mu.Lock()
		}
		if c.closed && (!c.draining || len(c.queue) == 0) {
			break
		}
		batch, c.queue = c.queue, batch[:0]
		frames := c.frames
		c.frames, c.inFlight = 0, len(batch)
		c.mu.Unlock()
		err := c.flush(batch, frames)
		c.mu.Lock()
		c.inFlight = 0
		if err != nil {
			c.mu.Unlock()
			c.close(fmt.Errorf("write: %w", err))
			c.mu.Lock()
			break
		}
	}
	c.queue, c.frames = nil, 0
	c.mu.Unlock()
	c.raw.Close()
}

// flush writes a batch in chunks, so that the keepalive can distinguish a slow peer from one that is not
// reading.
func (c *Conn) flush(batch []byte, frames int) error {
	total := len(batch)
	for len(batch) > 0 {
		n := min(len(batch), writeChunk)
		c.writing.Store(int64(c.m.now()))
		_, err := c.nc.Write(batch[:n])
		c.writing.Store(0)
		c.m.stats.writes.Add(1)
		if err != nil {
			return err
		}
		batch = batch[n:]
	}
	c.m.stats.framesSent.Add(uint64(frames))
	c.m.stats.bytesSent.Add(uint64(total))
	c.traffic.sent.Add(uint64(total))
	return nil
}

// close closes the connection and discards its queue. Only the first reason is kept.
func (c *Conn) close(reason error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = reason
	}
	c.closed, c.draining = true, false
	c.cond.Signal()
	c.mu.Unlock()
	c.raw.Close()
}

// closeWithFrame queues a final frame that gives the peer the reason, and closes the connection once the
// queue has been written.
func (c *Conn) closeWithFrame(last *outgoing, reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.err, c.closed, c.draining = reason, true, true
	c.queue = last.append(c.queue)
	c.frames++
	// The deadline bounds the final write. An error here can only mean that the connection is gone, which
	// the writer also detects.
	_ = c.nc.SetWriteDeadline(time.Now().Add(closeFlush))
	c.cond.Signal()
}

// goodbye closes the connection gracefully.
func (c *Conn) goodbye(reason error) { c.closeWithFrame(&outgoing{kind: kindGoodbye}, reason) }

// readLoop reads frames until the connection is closed.
func (c *Conn) readLoop() {
	defer c.m.wg.Done()
	defer c.traffic.loops.Add(-1)
	err := c.readFrames()
	c.mu.Lock()
	draining := c.draining
	c.mu.Unlock()
	if draining {
		// Drain the remaining input. Closing a TCP connection with unread data resets it, which could
		// destroy the final frame in transit.
		_, _ = io.Copy(io.Discard, c.nc)
	}
	c.close(err)
	c.m.connDown(c)
}

func (c *Conn) readFrames() error {
	frames, bytes := uint64(0), uint64(0)
	count := func() {
		c.m.stats.framesReceived.Add(frames)
		c.m.stats.bytesReceived.Add(bytes)
		c.traffic.received.Add(bytes)
		frames, bytes = 0, 0
	}
	defer count()
	for {
		if !c.in.buffered() {
			count()
		}
		b, err := c.in.next()
		if err != nil {
			return fmt.Errorf("read: %w", err)
		}
		frames++
		bytes += uint64(lengthBytes + len(b))
		f, err := parseFrame(b)
		if err != nil {
			return err
		}
		if err := c.m.receive(c, f); err != nil {
			return err
		}
	}
}
