// Package simnet is an in-memory network with delays, partitions and crashes. It is safe for concurrent use,
// and waits only on channels and timers, so it works in a testing/synctest bubble.
//
// As on a real network, a partition loses datagrams but only delays the data of a connection, a writer blocks
// once its peer's window is full, and a machine that loses power closes no connection.
package simnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// Packet describes a datagram, one write to a connection, or a step of opening or closing one.
type Packet struct {
	// From and To are the names of hosts.
	From, To string
	// Port is the destination of a datagram, or the listening port of a connection in either direction.
	Port int
	Data []byte
	// Datagram distinguishes UDP from TCP.
	Datagram bool
}

// A Route returns how long a packet travels, or false if it is lost. A connection retransmits what is lost.
// Calls do not overlap, and must not call the Network.
type Route func(Packet) (delay time.Duration, ok bool)

// retransmitAfter is Linux's minimum retransmission timeout.
const retransmitAfter = 200 * time.Millisecond

// firstEphemeralPort is where the ports begin that the network picks.
const firstEphemeralPort = 32768

// Network connects hosts.
type Network struct {
	mu    sync.Mutex // guards the hosts, sockets and connections too
	route Route
	hosts map[string]*Host
	// sockets also keeps those that are closed, to tell which host an address belongs to.
	sockets map[netip.AddrPort]*socket
	picked  uint16
}

// New returns a network. With a nil route, every packet arrives at once.
func New(route Route) *Network {
	if route == nil {
		route = func(Packet) (time.Duration, bool) { return 0, true }
	}
	return &Network{route: route, hosts: map[string]*Host{}, sockets: map[netip.AddrPort]*socket{}}
}

// Host is the network as one process sees it. It may listen on any IP address that is free.
type Host struct {
	net       *Network
	name      string
	ip        netip.Addr // the source of its connections: the last address that it bound
	dead, off bool
	sockets   []*socket
	conns     []*conn
}

var _ env.Network = (*Host)(nil)

// Host starts a process on the named machine, and powers the machine on.
func (n *Network) Host(name string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := &Host{net: n, name: name, ip: netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	n.hosts[name] = h
	return h
}

// Kill closes the host's sockets and connections, as the kernel does for a killed process. From then on, the
// host sends and receives nothing.
func (h *Host) Kill() { h.stop(false) }

// PowerOff is like Kill, but the peers are not told, and attempts to connect to the machine time out.
func (h *Host) PowerOff() { h.stop(true) }

func (h *Host) stop(off bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.dead, h.off = true, off
	for _, c := range slices.Clone(h.conns) {
		c.close()
	}
	for _, s := range h.sockets {
		s.close()
	}
}

// Reset breaks each of the host's connections for which choose returns true, and loses its data in flight.
func (h *Host) Reset(choose func() bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	for _, c := range h.conns {
		if choose() {
			c.fail(syscall.ECONNRESET)
			c.peer.fail(syscall.ECONNRESET)
		}
	}
}

// Connections returns the number of connections that the host has not closed.
func (h *Host) Connections() int {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	return len(h.conns)
}

// send routes a packet of a connection to the machine of another host.
func (h *Host) send(to *Host, port uint16, data []byte) (time.Duration, bool) {
	return h.route(to, Packet{Port: int(port), Data: data})
}

func (h *Host) route(to *Host, p Packet) (time.Duration, bool) {
	p.From, p.To = h.name, to.name
	delay, ok := h.net.route(p)
	return delay, ok && !h.net.hosts[to.name].off
}

// Dial implements env.Network.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	for answered := false; err == nil && !answered; {
		var wait time.Duration
		wait, answered = h.handshake(to)
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(wait):
		}
	}
	if err == nil {
		if c := h.connect(to); c != nil {
			return c, nil
		}
		err = syscall.ECONNREFUSED
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
}

// handshake returns the time until the machine at an address answers, or else until the next attempt.
func (h *Host) handshake(to netip.AddrPort) (wait time.Duration, answered bool) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	s := h.net.sockets[to]
	if s == nil || h.dead {
		return time.Millisecond, true
	}
	out, arrived := h.send(s.host, to.Port(), nil)
	back, returned := s.host.send(h, to.Port(), nil)
	if !arrived || !returned {
		return time.Second, false
	}
	return out + back, true
}

// connect returns a new connection, or nil if it is refused.
func (h *Host) connect(to netip.AddrPort) *conn {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	s := h.net.sockets[to]
	if h.dead || s == nil || s.closed || len(s.backlog) == cap(s.backlog) {
		return nil
	}
	near, far := h.newConn(h.net.pick(h.ip), to.Port()), s.host.newConn(to, to.Port())
	near.peer, far.peer = far, near
	s.backlog <- far
	return near
}

// pick returns an address at ip that no socket has had.
func (n *Network) pick(ip netip.Addr) netip.AddrPort {
	for {
		n.picked++
		if addr := netip.AddrPortFrom(ip, firstEphemeralPort|n.picked); n.sockets[addr] == nil {
			return addr
		}
	}
}
