package faultnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxPacket is the largest UDP packet.
	maxPacket = 65536
	// dialTimeout bounds the proxy's connection attempt to its member.
	dialTimeout = time.Second
	// maxChunks limits how many reads may be in flight on one connection.
	maxChunks = 256
	// maxDelayedPackets limits how many UDP packets may be in flight to one member. Further ones are lost.
	maxDelayedPackets = 256
)

// proxy forwards gossip and mesh traffic to one member.
type proxy struct {
	network *Network
	member  *Member
	gossip  net.Listener
	packets net.PacketConn // same address as gossip
	mesh    net.Listener
	target  net.Addr     // the member's UDP address
	delay   atomic.Int64 // see Network.Delay

	mu     sync.Mutex
	conns  map[net.Conn]struct{}
	closed bool
}

func newProxy(n *Network, m *Member, freeAddr func() (string, error)) (_ *proxy, err error) {
	p := &proxy{network: n, member: m, conns: map[net.Conn]struct{}{}}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	gossip, err := freeAddr()
	if err != nil {
		return nil, err
	}
	mesh, err := freeAddr()
	if err != nil {
		return nil, err
	}
	if p.target, err = net.ResolveUDPAddr("udp", m.GossipAddr); err != nil {
		return nil, err
	}
	if p.gossip, err = net.Listen("tcp", gossip); err != nil {
		return nil, err
	}
	if p.packets, err = net.ListenPacket("udp", gossip); err != nil {
		return nil, err
	}
	p.mesh, err = net.Listen("tcp", mesh)
	return p, err
}

func (p *proxy) gossipAddr() string { return p.gossip.Addr().String() }
func (p *proxy) meshAddr() string   { return p.mesh.Addr().String() }

// serve starts the goroutines that forward traffic until close.
func (p *proxy) serve() {
	p.network.wg.Go(p.forwardPackets)
	p.network.wg.Go(func() { p.accept(p.gossip, p.member.GossipAddr) })
	p.network.wg.Go(func() { p.accept(p.mesh, p.member.MeshAddr) })
}

// forwardPackets relays UDP packets to the member, sending them from the sender's advertised address.
func (p *proxy) forwardPackets() {
	b := make([]byte, maxPacket)
	inFlight := make(chan struct{}, maxDelayedPackets)
	for {
		n, from, err := p.packets.ReadFrom(b)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // for example, a packet to a stopped member was refused
		}
		sender := p.network.byGossipAddr(from.String())
		if partitioned, _ := p.network.partitioned(sender, p.member); partitioned {
			continue
		}
		out := p.packets
		if sender != nil {
			out = sender.proxy.packets
		}
		delay := p.network.linkDelay(sender, p.member)
		if delay == 0 {
			_, _ = out.WriteTo(b[:n], p.target) // UDP may lose packets
			continue
		}
		select {
		case inFlight <- struct{}{}:
			packet, due := bytes.Clone(b[:n]), time.Now().Add(delay)
			p.network.wg.Go(func() {
				sleepUntil(due)
				_, _ = out.WriteTo(packet, p.target) // UDP may lose packets
				<-inFlight
			})
		default:
		}
	}
}

func (p *proxy) accept(l net.Listener, target string) {
	for {
		from, err := l.Accept()
		if err != nil {
			return
		}
		if p.track(from) {
			p.network.wg.Go(func() { p.connect(from, target) })
		}
	}
}

// connect splices an accepted connection to a new connection to the member, until both directions have
// ended.
func (p *proxy) connect(from net.Conn, target string) {
	defer p.drop(from)
	sender := p.network.senderOf(from)
	if !p.network.waitConnected(sender(), p.member) {
		return
	}
	to, err := net.DialTimeout("tcp", target, dialTimeout)
	if err != nil || !p.track(to) {
		return // closing tells the dialer that the member is down
	}
	defer p.drop(to)
	isMesh := target == p.member.MeshAddr
	var both sync.WaitGroup
	both.Go(func() { p.copy(to, from, sender, isMesh) })
	both.Go(func() { p.copy(from, to, sender, isMesh) })
	both.Wait()
}

// chunk is the result of one read, with the time at which to deliver it.
type chunk struct {
	data []byte
	err  error
	due  time.Time
}

// read sends chunks until a read fails.
func (p *proxy) read(from net.Conn, sender func() *Member, chunks chan<- chunk) {
	defer close(chunks)
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		delay := p.delay.Load()
		if m := sender(); m != nil {
			delay += m.proxy.delay.Load() + int64(p.network.linkDelay(m, p.member))
		}
		chunks <- chunk{bytes.Clone(b[:n]), err, time.Now().Add(time.Duration(delay))}
		if err != nil {
			return
		}
	}
}

// copy forwards one direction of a connection, blocking while the members are partitioned.
func (p *proxy) copy(to, from net.Conn, sender func() *Member, isMesh bool) {
	chunks := make(chan chunk, maxChunks)
	go p.read(from, sender, chunks)
	defer func() {
		for range chunks { // read returns once the connection closes
		}
	}()
	var frames frameCounter
	for next := range chunks {
		if isMesh {
			p.network.messages.Add(frames.count(next.data))
			p.network.bytes.Add(int64(len(next.data)))
		}
		sleepUntil(next.due)
		if !p.network.waitConnected(sender(), p.member) {
			return
		}
		if len(next.data) > 0 {
			if _, err := to.Write(next.data); err != nil {
				_ = from.Close() // propagate the failure to the sender
				return
			}
		}
		switch {
		case errors.Is(next.err, io.EOF):
			_ = to.(*net.TCPConn).CloseWrite() // the peer may be gone
			return
		case next.err != nil:
			_ = to.Close() // no more data will arrive
			return
		}
	}
}

// track registers a connection for close. If the proxy is already closed, track closes the connection and
// returns false.
func (p *proxy) track(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		_ = c.Close() // nothing was sent
		return false
	}
	p.conns[c] = struct{}{}
	return true
}

func (p *proxy) drop(c net.Conn) {
	_ = c.Close() // both directions have ended
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, c)
}

func (p *proxy) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	if p.gossip != nil {
		_ = p.gossip.Close()
	}
	if p.packets != nil {
		_ = p.packets.Close()
	}
	if p.mesh != nil {
		_ = p.mesh.Close()
	}
	for c := range p.conns {
		_ = c.Close()
	}
}
