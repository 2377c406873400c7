package gossip

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/env"
)

// Config configures a node's gossip.
type Config struct {
	// Name is 1 to MaxName printable bytes. It must be unique among live nodes.
	Name string
	// ID is the node's identity. A member's ID never changes.
	ID ring.ID
	// Boot must increase with each start of the same ID. Zero selects the wall clock in nanoseconds, which
	// suits nodes that generate a new ID at each start.
	Boot uint64
	// Role is RoleMember or RoleClient.
	Role string
	// BindAddr is the host:port to listen on, for both UDP and TCP. Port 0 picks a free port.
	BindAddr string
	// AdvertiseAddr is the host:port announced to other nodes, if it differs from the bind address (behind
	// NAT, or when bound to all interfaces). A host name is resolved again every few seconds, and the node
	// announces the new address when it changes. Port 0 means the bound port.
	AdvertiseAddr string
	// Seeds are the host:port addresses of nodes to join. New contacts them in the background and retries
	// until they respond.
	Seeds []string
	// RingName and Datacenter restrict which ring the node joins: the names must be equal, and so must the
	// datacenters if both sides have one.
	RingName, Datacenter string
	// FormerMember lets a node whose seeds lead to no ring join one that contacts it, even if that ring does not ask for it
	// by name.
	FormerMember bool
	// Keys are AES-128, AES-192 or AES-256 keys of 16, 24 or 32 bytes. The first key encrypts all outgoing
	// gossip, and any of them may decrypt incoming gossip. Every node must therefore have every other
	// node's first key. Without keys, gossip is not encrypted.
	Keys [][]byte
	// MeshAddr, HTTPAddr and Version are announced to other nodes.
	MeshAddr, HTTPAddr, Version string
	// Zone is the node's availability zone, or empty.
	Zone string
	// Level is the highest ring level that the node supports. It is announced to other nodes.
	Level int
	// Returning is set for a member that has run before. It stays set until MarkAdmitted; see Node.Returning.
	Returning bool
	// Memory, Attended and Yields are announced to other nodes; see Node.
	Memory, Attended, Yields bool
	// Expect is the number of members that bootstrap waits for. It is announced to other nodes.
	Expect int
	// RingID and Epoch are the values from the node's previous run, if any.
	RingID ring.RingID
	Epoch  uint64
	// Logger receives the output of this package and of memberlist. Nil discards it.
	Logger hclog.Logger
	// MetricLabels are added to all metrics of this package and of memberlist.
	MetricLabels []metrics.Label
	// RejoinInterval is how often to contact missing nodes, with a jitter of 50%. Zero selects the
	// profile's value: 1 s for local, 15 s for lan, 30 s for wan.
	RejoinInterval time.Duration
	// Profile is "local", "lan" or "wan". It trades the speed of failure detection against tolerance of
	// packet loss and pauses. All profiles adapt to distance. The default is local on a loopback address
	// and lan otherwise.
	Profile string
	// Busy reports whether any operation has waited for other nodes since the previous call. While it
	// returns false, this node rarely probes the others. It is called often and must not block. Nil means
	// always busy.
	Busy func() bool
	// Silence returns how long nothing has been received from a node over another channel, or false if
	// there is no such channel. The nodes that have been silent longest are pinged first, and a suspect
	// that is still heard there is not declared dead. It must not block, and may be nil.
	Silence func(ring.Node) (time.Duration, bool)
	// Events, if not nil, is called with each other node that has changed. Calls come from one goroutine,
	// in the order in which the changes were observed. While a call is blocked, further changes to a node
	// are coalesced into its latest state. Events must not call Close.
	Events func(Node)
	// Env is the environment that package chord passes on. Other programs leave it empty.
	Env env.Env

	// lookupIP resolves the host of AdvertiseAddr. Only tests set it.
	lookupIP lookupFunc
}

// resolveTimeout bounds the DNS lookups for BindAddr and AdvertiseAddr.
const resolveTimeout = 5 * time.Second

// hostPort is an address with its host resolved.
type hostPort struct {
	ip   net.IP
	port int
}

func (a hostPort) String() string { return net.JoinHostPort(a.ip.String(), strconv.Itoa(a.port)) }

// resolve parses and resolves host:port. memberlist accepts only IP addresses, and would listen on every
// interface if given a name.
func resolve(what, addr string) (hostPort, error) { return resolveWith(lookupIP, what, addr) }

// lookupFunc returns at least one address of a host, or an error.
type lookupFunc func(ctx context.Context, host string) ([]net.IP, error)

func lookupIP(ctx context.Context, host string) ([]net.IP, error) {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	return net.DefaultResolver.LookupIP(ctx, "ip", host)
}

func resolveWith(lookup lookupFunc, what, addr string) (hostPort, error) {
	host, port, err := splitAddr(addr)
	if err != nil {
		return hostPort{}, fmt.Errorf("%s address %q: %w", what, addr, err)
	}
	if ip := net.ParseIP(host); ip != nil {
		return hostPort{ip, port}, nil
	}
	ips, err := lookup(context.Background(), host)
	if err != nil {
		return hostPort{}, fmt.Errorf("%s address %q: %w", what, addr, err)
	}
	return hostPort{preferIPv4(ips), port}, nil
}

// preferIPv4 returns the first IPv4 address, or else the first address.
func preferIPv4(ips []net.IP) net.IP {
	for _, ip := range ips {
		if ip.To4() != nil {
			return ip
		}
	}
	return ips[0]
}

func splitAddr(addr string) (host string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	if host == "" {
		return "", 0, fmt.Errorf("missing host; use host:port")
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("invalid port %q, must be 0 to 65535", p)
	}
	return host, int(n), nil
}

// check validates the fields of c that encodeMeta does not cover.
func (c *Config) check() error {
	for _, key := range c.Keys {
		if memberlist.ValidateKey(key) != nil {
			return fmt.Errorf("gossip key has %d bytes, must have 16, 24 or 32", len(key))
		}
	}
	if c.RejoinInterval < 0 {
		return fmt.Errorf("rejoin interval %s must not be negative", c.RejoinInterval)
	}
	for _, s := range c.Seeds {
		if _, port, err := splitAddr(s); err != nil {
			return fmt.Errorf("seed %q: %w", s, err)
		} else if port == 0 {
			return fmt.Errorf("seed %q: cannot connect to port 0", s)
		}
	}
	return nil
}

// setLabels gives labels to memberlist, whose type for them depends on the version that a host builds with. The
// result has no spare capacity, because memberlist appends to it from several goroutines.
func setLabels[Label ~struct{ Name, Value string }](to *[]Label, labels []metrics.Label) {
	*to = make([]Label, len(labels))
	for i, l := range labels {
		(*to)[i] = Label(l)
	}
}
