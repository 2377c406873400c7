package simnet

import (
	"bytes"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// queueLength bounds the connections, and the datagrams, that wait at a socket.
const queueLength = 256

// socket is a bound port. It implements net.Listener and env.GossipSockets.
type socket struct {
	host    *Host
	addr    netip.AddrPort
	backlog chan net.Conn
	packets chan *memberlist.Packet
	done    chan struct{}
	closed  bool
}

// Listen implements env.Network.
func (h *Host) Listen(addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if at.Port() == 0 {
		at = h.net.pick(at.Addr())
	}
	if h.dead {
		return nil, net.ErrClosed
	}
	if s := h.net.sockets[at]; s != nil && !s.closed {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: s.Addr(), Err: syscall.EADDRINUSE}
	}
	s := &socket{
		host: h, addr: at, done: make(chan struct{}),
		backlog: make(chan net.Conn, queueLength), packets: make(chan *memberlist.Packet, queueLength),
	}
	h.ip, h.sockets, h.net.sockets[at] = at.Addr(), append(h.sockets, s), s
	return s, nil
}

// ListenGossip implements env.Network.
func (h *Host) ListenGossip(c *memberlist.NetTransportConfig) (env.GossipSockets, error) {
	l, err := h.Listen(net.JoinHostPort(c.BindAddrs[0], strconv.Itoa(c.BindPort)))
	if err != nil {
		return nil, err
	}
	return l.(*socket), nil
}

func (s *socket) Accept() (net.Conn, error) {
	select {
	case c := <-s.backlog:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

func (s *socket) Close() error {
	s.host.net.mu.Lock()
	defer s.host.net.mu.Unlock()
	s.close()
	return nil
}

func (s *socket) close() {
	for !s.closed {
		select {
		case c := <-s.backlog:
			c.(*conn).close()
		default:
			s.closed = true
			close(s.done)
		}
	}
}

func (s *socket) Addr() net.Addr                      { return net.TCPAddrFromAddrPort(s.addr) }
func (s *socket) Shutdown() error                     { return s.Close() }
func (s *socket) GetAutoBindPort() int                { return int(s.addr.Port()) }
func (s *socket) PacketCh() <-chan *memberlist.Packet { return s.packets }
func (s *socket) StreamCh() <-chan net.Conn           { return s.backlog }

func (s *socket) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	addr, err := netip.ParseAddr(ip)
	return addr.AsSlice(), port, err
}

func (s *socket) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	addr, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, err
	}
	s.host.net.mu.Lock()
	defer s.host.net.mu.Unlock()
	if to := s.host.net.sockets[addr]; to != nil && !to.closed && !s.closed {
		if delay, ok := s.host.route(to.host, Packet{Port: int(addr.Port()), Data: b, Datagram: true}); ok {
			p := &memberlist.Packet{Buf: bytes.Clone(b), From: net.UDPAddrFromAddrPort(s.addr), Timestamp: time.Now().Add(delay)}
			time.AfterFunc(delay, func() {
				select {
				case to.packets <- p:
				default:
				}
			})
		}
	}
	return time.Now(), nil
}
