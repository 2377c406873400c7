// Package env is what a node needs from its machine: a network, a file system, memory and a wall clock. Tests and the
// whole-node simulation give each node its own. Timers and the monotonic clock come from package time, which
// testing/synctest replaces.
package env

import (
	"context"
	"net"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/internal/base/freememory"
)

// Env is the environment of one node. A nil field stands for the operating system's.
type Env struct {
	Network Network
	// FS holds the data directory.
	FS vfs.FS
	// FreeMemory measures the memory that the node may still take. It limits a store in memory.
	FreeMemory func() (free uint64, known bool)
	// Wall is the wall clock, which may be wrong and may step in either direction.
	Wall func() time.Time
}

// WithDefaults returns e with its nil fields filled in.
func (e Env) WithDefaults() Env {
	if e.Network == nil {
		e.Network = system{}
	}
	if e.FS == nil {
		e.FS = vfs.Default
	}
	if e.FreeMemory == nil {
		e.FreeMemory = freememory.Measure
	}
	if e.Wall == nil {
		e.Wall = time.Now
	}
	return e
}

// Network opens sockets. Addresses have the form host:port, and port 0 picks a free port.
type Network interface {
	// Listen and Dial use TCP.
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
	// ListenGossip binds one port for both UDP and TCP.
	ListenGossip(*memberlist.NetTransportConfig) (GossipSockets, error)
}

// GossipSockets is the part of memberlist.NetTransport that gossip uses.
type GossipSockets interface {
	FinalAdvertiseAddr(ip string, port int) (net.IP, int, error)
	GetAutoBindPort() int
	WriteToAddress(b []byte, to memberlist.Address) (time.Time, error)
	PacketCh() <-chan *memberlist.Packet
	StreamCh() <-chan net.Conn
	Shutdown() error
}

// system is the operating system's network.
type system struct{}

func (system) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

func (system) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

func (system) ListenGossip(c *memberlist.NetTransportConfig) (GossipSockets, error) {
	t, err := memberlist.NewNetTransport(c)
	if err != nil {
		return nil, err
	}
	return t, nil
}
