package gossip

import (
	"bytes"
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"log"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/internal/base/env"
	"github.com/chord-plugin/chord-plugin/internal/base/fairshare"
)

const (
	// maxBlocked bounds the number of nodes to which packets are dropped.
	maxBlocked = 1024
	// portTries is the number of attempts to find a port that is free for both UDP and TCP.
	portTries = 10
	// maxStreams bounds the number of concurrent inbound connections.
	maxStreams = 128
	// Each inbound connection may send perConnBytes, which is the state of about two hundred nodes.
	// Anything beyond that counts against sharedBytes, a budget for all connections together.
	perConnBytes = 64 << 10
	sharedBytes  = 4 * maxStream
	// maxIndirect bounds the pings per second that a node sends on behalf of others. Each one holds a
	// goroutine until it times out.
	maxIndirect = 500
)

// transport extends memberlist's UDP and TCP transport in three ways. It tracks open connections, so that
// Close can close them and wait for them. It can drop all packets to a node that has moved to another ring.
// And it measures round-trip times, and extends the timeouts that are too short for them.
type transport struct {
	env.GossipSockets
	network env.Network
	log     *log.Logger
	ctx     context.Context // cancels dials
	cancel  context.CancelFunc
	streams chan net.Conn
	packets chan *memberlist.Packet
	pump    sync.WaitGroup
	conns   sync.WaitGroup
	// keys decrypt incoming messages. It is empty if gossip is not encrypted.
	keys []cipher.AEAD
	// inbound holds the connections opened by other nodes.
	inbound fairshare.Pool

	// onResponse receives the nodes in the response on an outbound connection. It is set before the first dial.
	onResponse func(dialed string, listed []stateNode)

	pings     pendingPings
	distances distances

	mu      sync.Mutex
	closed  bool
	open    map[*conn]struct{}
	shared  int                    // how much of sharedBytes is in use
	blocked map[string]blockedNode // by memberlist's name of the node
}

type blockedNode struct {
	addr  string
	until time.Time
}

// listen opens both sockets on addr.
func listen(network env.Network, addr hostPort, keys [][]byte, l *log.Logger, labels []metrics.Label) (*transport, error) {
	ciphers, err := newCiphers(keys)
	if err != nil {
		return nil, fmt.Errorf("gossip key: %w", err)
	}
	c := &memberlist.NetTransportConfig{
		BindAddrs: []string{addr.ip.String()},
		BindPort:  addr.port,
		Logger:    l,
	}
	setLabels(&c.MetricLabels, labels)
	tries := 1
	if addr.port == 0 {
		tries = portTries // the chosen TCP port may be taken for UDP
	}
	var t env.GossipSockets
	for range tries {
		if t, err = network.ListenGossip(c); err == nil {
			break
		}
	}
	if err != nil {
		// memberlist flattens the cause into text, so errors.Is cannot find it.
		if strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) {
			return nil, fmt.Errorf("gossip address %s is in use by another process; stop it or choose another address: %w", addr, err)
		}
		return nil, fmt.Errorf("gossip cannot listen on %s: %w", addr, err)
	}
	w := &transport{
		GossipSockets: t,
		network:       network,
		log:           l,
		streams:       make(chan net.Conn),
		packets:       make(chan *memberlist.Packet),
		keys:          ciphers,
		open:          map[*conn]struct{}{},
		blocked:       map[string]blockedNode{},
	}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.pump.Go(w.accept)
	w.pump.Go(w.receive)
	return w, nil
}

// receive passes each valid packet to memberlist.
func (w *transport) receive() {
	pings := rate.NewLimiter(maxIndirect, maxIndirect)
	for {
		select {
		case p := <-w.GossipSockets.PacketCh():
			indirect, ok := validatePacket(p.Buf, w.keys, w.onAck)
			if !ok || !pings.AllowN(time.Now(), indirect) {
				w.logDropped(p.From)
				continue
			}
			p.Buf = bytes.Clone(p.Buf) // a queued message would otherwise hold a buffer of 64 KiB
			select {
			case w.packets <- p:
			case <-w.ctx.Done():
				return
			}
		case <-w.ctx.Done():
			return
		}
	}
}

// logDropped logs a packet that was withheld from memberlist.
func (w *transport) logDropped(from net.Addr) {
	w.log.Printf("[WARN] Dropped a packet from %s; the sender may have a different secret or gossip key, or may not be a chord-plugin node", from)
}

// PacketCh implements memberlist.Transport.
func (w *transport) PacketCh() <-chan *memberlist.Packet { return w.packets }

// accept passes each inbound connection to memberlist.
func (w *transport) accept() {
	for {
		select {
		case c := <-w.GossipSockets.StreamCh():
			t, err := w.track(c, "")
			if err != nil {
				continue // shutting down or over the limit; track has closed the connection
			}
			select {
			case w.streams <- t:
			case <-w.ctx.Done():
				_ = t.Close() // nothing will read from it
			}
		case <-w.ctx.Done():
			return
		}
	}
}

// drain discards incoming packets so that Shutdown can finish. It is needed when memberlist could not be
// created.
func (w *transport) drain() {
	w.pump.Go(func() {
		for {
			select {
			case <-w.PacketCh():
			case <-w.ctx.Done():
				return
			}
		}
	})
}

// StreamCh implements memberlist.Transport.
func (w *transport) StreamCh() <-chan net.Conn { return w.streams }

// DialTimeout implements memberlist.Transport.
func (w *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return w.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (w *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(w.ctx, max(timeout, w.distances.minStreamTimeout(a.Addr)))
	defer cancel()
	c, err := w.network.Dial(ctx, a.Addr)
	if err != nil {
		return nil, err
	}
	return w.track(c, a.Addr)
}

// WriteTo implements memberlist.Transport.
func (w *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return w.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (w *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	now := time.Now()
	if w.drops(a.Addr, now) {
		return now, nil
	}
	return w.GossipSockets.WriteToAddress(b, a)
}

// block drops all packets to a node until the given time, so that each side declares the other dead and
// forgets it. memberlist offers no other way to remove a node.
func (w *transport) block(list, addr string, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.prune(time.Now())
	if _, ok := w.blocked[list]; ok || len(w.blocked) < maxBlocked {
		w.blocked[list] = blockedNode{addr, until}
	}
}

// unblock allows packets to an address that now belongs to a node of this ring.
func (w *transport) unblock(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for list, s := range w.blocked {
		if s.addr == addr {
			delete(w.blocked, list)
		}
	}
}

func (w *transport) prune(now time.Time) {
	for list, s := range w.blocked {
		if now.After(s.until) {
			delete(w.blocked, list)
		}
	}
}

func (w *transport) drops(addr string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.blocked {
		if s.addr == addr && now.Before(s.until) {
			return true
		}
	}
	return false
}

// isBlocked reports whether packets to a node are dropped. It also keeps memberlist from pinging the node
// over TCP.
func (w *transport) isBlocked(list string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	s, ok := w.blocked[list]
	return ok && time.Now().Before(s.until)
}

var (
	errClosed       = errors.New("gossip is closed")
	errTooManyConns = errors.New("too many concurrent gossip connections")
)

// track registers a connection. dialed is the address of an outbound one, and empty for an inbound one.
func (w *transport) track(c net.Conn, dialed string) (net.Conn, error) {
	outbound := dialed != ""
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		_ = c.Close() // the returned error gives the reason
		return nil, errClosed
	}
	if !outbound && !w.inbound.Admit(c, maxStreams) {
		_ = c.Close() // the peer will retry
		return nil, errTooManyConns
	}
	t := &conn{Conn: c, transport: w, outbound: outbound, dialed: dialed}
	w.open[t] = struct{}{}
	w.conns.Add(1)
	return t, nil
}

// Shutdown implements memberlist.Transport: it closes the sockets and all
// connections.
func (w *transport) Shutdown() error {
	err := w.GossipSockets.Shutdown()
	w.cancel()
	w.pump.Wait()
	w.mu.Lock()
	w.closed = true
	for c := range w.open {
		_ = c.Conn.Close() // its user gets an error and then calls Close
	}
	w.mu.Unlock()
	return err
}

// wait blocks until memberlist has closed all connections.
func (w *transport) wait() { w.conns.Wait() }

// conn is a connection that unregisters from its transport when it is closed.
type conn struct {
	net.Conn
	transport *transport
	once      sync.Once
	// outbound means that this node opened the connection.
	outbound bool
	dialed   string
	// asked is when an outbound connection's request was written. It is zero once the response has begun.
	asked time.Time

	validate sync.Once
	message  bytes.Reader // the validated message
	readErr  error
	// received counts the bytes read from an inbound connection. It is guarded by transport.mu.
	received int
}

// SetDeadline implements net.Conn. It leaves an outbound connection enough time for the distance.
func (c *conn) SetDeadline(t time.Time) error {
	if c.outbound && !t.IsZero() {
		t = time.Now().Add(max(time.Until(t), c.transport.distances.minStreamTimeout(c.dialed)))
	}
	return c.Conn.SetDeadline(t)
}

// Write implements net.Conn.
func (c *conn) Write(b []byte) (int, error) {
	if c.outbound {
		c.asked = time.Now()
	}
	return c.Conn.Write(b)
}

// meteredReader reads from a connection's socket, within the budget shared by all inbound connections.
type meteredReader struct{ *conn }

func (m meteredReader) Read(b []byte) (int, error) {
	n, err := m.Conn.Read(b)
	if m.outbound {
		if n > 0 && !m.asked.IsZero() {
			m.transport.distances.record(m.dialed, time.Since(m.asked))
			m.asked = time.Time{}
		}
		return n, err
	}
	w := m.transport
	w.mu.Lock()
	defer w.mu.Unlock()
	_, open := w.open[m.conn]
	more := sharedUsage(m.received+n) - sharedUsage(m.received)
	if !open || w.shared+more > sharedBytes {
		return 0, errTooManyConns
	}
	m.received, w.shared = m.received+n, w.shared+more
	return n, err
}

// sharedUsage returns how much of sharedBytes a connection uses once it has sent received bytes.
func sharedUsage(received int) int { return max(0, received-perConnBytes) }

// Close implements net.Conn.
func (c *conn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() {
		c.transport.mu.Lock()
		delete(c.transport.open, c)
		c.transport.shared -= sharedUsage(c.received)
		c.transport.mu.Unlock()
		c.transport.inbound.Release(c.Conn)
		c.transport.conns.Done()
	})
	return err
}
