package mesh

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// Limits that are not configurable.
const (
	// maxCandidates bounds the number of known peers.
	maxCandidates = 4096
	// maxPeersSent bounds the number of peers in a 'peers' message.
	maxPeersSent = 128
	// maxDialing bounds the number of concurrent dials.
	maxDialing = 16
	// maxPendingCalls bounds the number of calls that are waiting for a response.
	maxPendingCalls = 1 << 16
	// maxLearned bounds the routes learned from relayed frames.
	maxLearned = 4096
	// successors is how many successors a node keeps connected, besides fingers.
	successors = 4
	// minBackoff and maxBackoff bound the exponential backoff before a redial. Jitter reduces each delay by
	// up to half.
	minBackoff = 50 * time.Millisecond
	maxBackoff = 2 * time.Second
	// maxHearsayFailures is the number of consecutive failed dials after which a peer that is known only
	// from other peers is dropped.
	maxHearsayFailures = 10
	// forgetFor is how long other peers' reports of a forgotten node are ignored, because those peers may
	// not know yet that it is gone.
	forgetFor = time.Minute
	// warnInterval is the minimum time between warnings about the same failure with the same peer.
	warnInterval = time.Minute
	// closeFlush is how long Close waits for queued frames to be written.
	closeFlush = 250 * time.Millisecond
	// loopbackQueue bounds the queue of messages that a node sends to itself.
	loopbackQueue = 1024
)

// Config configures a Mesh. A field without a default is required unless its comment says otherwise.
type Config struct {
	// ID is the node's ID. Two running nodes with the same ID refuse each other.
	ID ring.ID
	// Name is a human-readable name. It may be empty.
	Name string
	// Role is RoleMember or RoleClient.
	Role Role
	// RingID and Epoch are sent in each handshake, and SetRing changes them. Both are zero if the node is
	// not in a ring yet.
	RingID ring.RingID
	Epoch  uint64
	// Level is the highest ring level that the node supports. RingLevel is the level of its ring, or 0
	// without one, and SetLevel changes it. The node works at BaseLevel even in a ring of a lower level, and refuses nodes
	// that do not.
	BaseLevel, Level, RingLevel int
	// Start is the node's incarnation number, counted from 1, or 0 if starts are not counted. Returning
	// means that the node has not yet been cleared to replace its previous incarnation; see MarkAdmitted.
	Start     uint64
	Returning bool

	// BindAddr is the host:port to listen on. Port 0 picks a free port. A client may leave it empty, and
	// then does not listen.
	BindAddr string
	// AdvertiseAddr is the host:port that other nodes dial. It defaults to the listening address, and port
	// 0 means the listening port. It is required if BindAddr is all interfaces, such as 0.0.0.0.
	AdvertiseAddr string
	// TLS, if not nil, protects all connections with mutual TLS. It needs a certificate, RootCAs to verify
	// dialed peers, and ClientCAs to verify dialing peers. An empty ServerName defaults to the advertised host.
	// A certificate without clientAuth must be valid for that host in any case.
	// The same requirements apply to the result of GetConfigForClient.
	// If TLS is nil, the mesh uses plain TCP, which anyone on the path can read and forge.
	TLS *tls.Config
	// RenewTLS, if not nil, returns the current TLS configuration. It is called for each connection, so
	// that CAs can be rotated. TLS is then only the initial configuration.
	RenewTLS func() *tls.Config
	// Vouches, if not nil, returns an error if cert does not entitle its holder to be the peer that it
	// claims to be. It is called in every TLS handshake.
	Vouches func(cert *x509.Certificate, p Peer) error
	// Trusts, if not nil, returns an error if the holder of the verified chains may no longer be connected, for
	// example because its certificate was revoked. It is called in every TLS handshake, and for every connection
	// once per KeepAlive interval, so it must be fast.
	Trusts func(chains [][]*x509.Certificate) error

	// MaxOutgoing is the number of connections that the node dials, plus one while a connection is being
	// replaced by a better one. Default 64. A value below the number of the node's successors and fingers
	// (about log2 of the number of members) makes routes longer or members unreachable.
	MaxOutgoing int
	// MaxIncoming is the number of connections the node accepts. Default 1024.
	MaxIncoming int
	// MaxAwaiting bounds the incoming connections that are still in their handshake. At the limit, a host
	// with many such connections yields to one with few. Default 64.
	MaxAwaiting int
	// MaxFrame is the maximum frame size in bytes, excluding the 4-byte length. Default 16 MiB + 64 KiB. It
	// must be the same on all nodes of a ring.
	MaxFrame int
	// MaxQueueBytes bounds the write queue of each peer. The default and minimum is MaxFrame + 4. Each slow
	// peer can use this much memory.
	MaxQueueBytes int
	// MaxHandlers bounds the number of incoming calls that run concurrently. Further calls are refused with
	// ErrBusy. Default 4096.
	MaxHandlers int
	// MaxHops bounds the number of connections that a relayed message may cross. Default 16.
	MaxHops int

	// DialTimeout is the timeout for establishing a TCP connection. Default 2 s.
	DialTimeout time.Duration
	// HandshakeTimeout bounds the handshake, TLS included. Default 3 s.
	HandshakeTimeout time.Duration
	// KeepAlive is the interval between rounds of pings. Each round pings four peers in rotation, members
	// first, plus any that have been silent since something was sent to them. Every fifth round pings all
	// peers. Default 1 s.
	KeepAlive time.Duration
	// KeepAliveTimeout closes a connection on which nothing has arrived, or a write has made no progress,
	// for this long. Detection may lag by up to one KeepAlive. The default is 3 * KeepAlive, and the
	// minimum 2 * KeepAlive.
	KeepAliveTimeout time.Duration
	// Resting reports whether the node is idle. It is called once per KeepAlive and must not block. While
	// it returns true, responsive peers are pinged only in every fifth round, and the time in between does
	// not count as silence. By default the node is never idle.
	Resting func() bool

	// Logger receives connection events. Default: none.
	Logger hclog.Logger
	// Metrics receives the counters of Stats as mesh.*, once per KeepAlive. Default: none.
	Metrics *metrics.Metrics
	// Zone is the node's availability zone. ZoneOf returns the zone of the given incarnation of a peer, which
	// is empty if it has none, or false if that is not known yet. It must not block. If both are set, Metrics
	// also receives the bytes that are exchanged with other zones, as mesh.cross_zone_bytes_*.
	Zone   string
	ZoneOf func(id ring.ID, start uint64) (zone string, known bool)
	// Dialer opens outgoing connections, on top of which the mesh adds TLS. Default: TCP.
	Dialer func(ctx context.Context, addr string) (net.Conn, error)
	// Listener, if not nil, is used instead of listening on BindAddr. The mesh closes it.
	Listener net.Listener
	// Env is the environment that package chord passes on. Other programs leave it empty.
	Env env.Env
	// OnPeer, if not nil, is called when the direct connection to a peer goes up or down. Calls are
	// asynchronous, serialized, and in order for each peer. A connection that goes up and down again before
	// it is reported may be skipped. OnPeer must not call Close.
	OnPeer func(p Peer, up bool)
	// OnRing, if not nil, is called when a directly connected peer changes its ring or epoch. It must not
	// block or call the mesh.
	OnRing func(p Peer)
	// Later, if not nil, returns the number of the incarnation that has replaced the given incarnation of a
	// peer, or 0 if there is none. It must not call the mesh.
	Later func(id ring.ID, start uint64) uint64
	// Outdated, if not nil, reports whether the given incarnation of a peer is known to run a release that cannot work
	// beside this one, which its hello may not show. It must not call the mesh.
	Outdated func(id ring.ID, start uint64) bool
	// Seen, if not nil, returns a number that stands for the latest state that this node has seen of a peer, or
	// 0. It must not call the mesh. The handshake passes any other number than 0 to that peer's CheckSeen, if
	// that is not nil. An error from it ends the connection before any message is exchanged.
	Seen      func(id ring.ID) uint64
	CheckSeen func(by ring.ID, seen uint64) error
	// OnOutlived, if not nil, is called when a peer reports that it has admitted a later incarnation of
	// this node. It must not call Close.
	OnOutlived func(*RefusedError)
}

func setDefault[T int | time.Duration](v *T, def T) {
	if *v == 0 {
		*v = def
	}
}

// complete fills in the defaults and validates the configuration.
func (c *Config) complete() error {
	setDefault(&c.MaxOutgoing, 64)
	setDefault(&c.MaxIncoming, 1024)
	setDefault(&c.MaxAwaiting, 64)
	setDefault(&c.MaxFrame, 16<<20+64<<10)
	setDefault(&c.MaxQueueBytes, c.MaxFrame+lengthBytes)
	setDefault(&c.MaxHandlers, 4096)
	setDefault(&c.MaxHops, 16)
	setDefault(&c.DialTimeout, 2*time.Second)
	setDefault(&c.HandshakeTimeout, 3*time.Second)
	setDefault(&c.KeepAlive, time.Second)
	setDefault(&c.KeepAliveTimeout, 3*c.KeepAlive)
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.OnPeer == nil {
		c.OnPeer = func(Peer, bool) {}
	}
	c.Env = c.Env.WithDefaults()
	if c.Dialer == nil {
		c.Dialer = c.Env.Network.Dial
	}
	for _, n := range []struct {
		name   string
		v, min int
	}{
		{"MaxOutgoing", c.MaxOutgoing, 1}, {"MaxIncoming", c.MaxIncoming, 1}, {"MaxAwaiting", c.MaxAwaiting, 1},
		{"MaxFrame", c.MaxFrame, maxHello}, {"MaxQueueBytes", c.MaxQueueBytes, c.MaxFrame + lengthBytes},
		{"MaxHandlers", c.MaxHandlers, 1}, {"MaxHops", c.MaxHops, 1},
	} {
		if n.v < n.min {
			return fmt.Errorf("mesh: %s is %d, the minimum is %d", n.name, n.v, n.min)
		}
	}
	if c.MaxHops > 255 || c.MaxFrame > 1<<30 {
		return fmt.Errorf("mesh: MaxHops %d or MaxFrame %d is too large; the limits are 255 and 1 GiB", c.MaxHops, c.MaxFrame)
	}
	for _, d := range []struct {
		name   string
		v, min time.Duration
	}{
		{"DialTimeout", c.DialTimeout, time.Millisecond}, {"HandshakeTimeout", c.HandshakeTimeout, time.Millisecond},
		{"KeepAlive", c.KeepAlive, time.Millisecond}, {"KeepAliveTimeout", c.KeepAliveTimeout, 2 * c.KeepAlive},
	} {
		if d.v < d.min {
			return fmt.Errorf("mesh: %s is %s, the minimum is %s", d.name, d.v, d.min)
		}
	}
	if c.Role == RoleMember && c.BindAddr == "" && c.Listener == nil {
		return errors.New("mesh: a member needs a bind address, such as 127.0.0.1:0")
	}
	if c.TLS != nil {
		t, err := completeTLS(c.TLS)
		if err != nil {
			return err
		}
		c.TLS = t
	}
	return nil
}

func completeTLS(t *tls.Config) (*tls.Config, error) {
	t = t.Clone()
	switch {
	case t.InsecureSkipVerify:
		return nil, errors.New("mesh: TLS with InsecureSkipVerify would trust any peer; set RootCAs instead")
	case t.RootCAs == nil || t.ClientCAs == nil:
		return nil, errors.New("mesh: TLS needs RootCAs and ClientCAs, set to the CA that signed the nodes' certificates")
	case len(t.Certificates) == 0 && (t.GetCertificate == nil || t.GetClientCertificate == nil):
		return nil, errors.New("mesh: TLS needs a certificate")
	}
	if choose := t.GetConfigForClient; choose != nil {
		t.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			chosen, err := choose(hello)
			if chosen == nil || err != nil {
				return nil, err
			}
			return completeTLS(chosen)
		}
	}
	t.ClientAuth = tls.RequireAndVerifyClientCert
	t.MinVersion = max(t.MinVersion, tls.VersionTLS12)
	return t, nil
}

// currentTLS returns the TLS configuration for the next connection, or nil for plain TCP.
func (c *Config) currentTLS() (*tls.Config, error) {
	if c.TLS == nil || c.RenewTLS == nil {
		return c.TLS, nil
	}
	return completeTLS(c.RenewTLS())
}

// advertised returns the address to advertise, given the listening address.
func (c *Config) advertised(listen string) (string, error) {
	addr := c.AdvertiseAddr
	if addr == "" {
		addr = listen
	}
	if addr == "" {
		return "", nil
	}
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		if c.AdvertiseAddr == "" {
			return addr, nil // a non-TCP Listener has its own address format
		}
		return "", fmt.Errorf("mesh: advertise address: %w", err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return "", fmt.Errorf("mesh: other nodes cannot dial %s: set the advertise address to one that they can reach", addr)
	}
	if port == "0" {
		if _, port, err = net.SplitHostPort(listen); err != nil {
			return "", fmt.Errorf("mesh: advertise address %s: cannot determine the listening port: %w", addr, err)
		}
	}
	return net.JoinHostPort(host, port), nil
}
