// Package faultnet injects partitions and delays between the members of a ring on loopback. It needs no privileges.
package faultnet

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// proxyTries is how many pairs of ports a proxy tries.
const proxyTries = 5

// A Member is a process on the network.
type Member struct {
	// GossipAddr and MeshAddr are its listen addresses.
	GossipAddr, MeshAddr string

	proxy *proxy
	pid   atomic.Int64
}

// Advertised returns the gossip and mesh addresses at which the others reach the member.
func (m *Member) Advertised() (gossip, mesh string) { return m.proxy.gossipAddr(), m.proxy.meshAddr() }

// Attach makes the network treat a process as this member. Call it before the process connects to another member, or
// before the first partition or delay. The sender of a connection is identified only once.
func (m *Member) Attach(pid int) { m.pid.Store(int64(pid)) }

// A Network connects members. Each member is reachable only
// through a proxy, which identifies the sending process of every connection and packet, and holds or drops
// traffic while the two are partitioned.
//
// As on a real network, TCP data sent during a partition arrives after it heals, and UDP packets are lost.
// A dial succeeds during a partition but gets no response. Processes that are not members are never cut
// off.
type Network struct {
	closed chan struct{}
	wg     sync.WaitGroup
	// disturbed is set by the first partition or delay. Until then, senders need not be identified.
	disturbed atomic.Bool
	// messages and bytes count the traffic of the mesh.
	messages, bytes atomic.Int64

	socketsMu sync.Mutex
	sockets   map[string]*Member // the members' sockets at the last scan, by socketName
	scanned   time.Time          // when the last scan began

	mu      sync.Mutex
	members []*Member       // only appended to
	groups  map[*Member]int // empty if there is no partition
	changed chan struct{}   // closed and replaced when groups changes
	// linkDelays holds the one-way delay from a sender to a receiver. See DelayBetween.
	linkDelays map[[2]*Member]time.Duration
}

// New gives each member a proxy, which listens on addresses from freeAddr. The caller must close the network.
func New(members []*Member, freeAddr func() (string, error)) (*Network, error) {
	n := &Network{closed: make(chan struct{}), changed: make(chan struct{}), linkDelays: map[[2]*Member]time.Duration{}}
	for _, m := range members {
		err := n.Add(m, freeAddr)
		if err != nil {
			n.Close()
			return nil, err
		}
	}
	return n, nil
}

// Add connects a further member. During a partition, it belongs to the members that Cut has not listed.
func (n *Network) Add(m *Member, freeAddr func() (string, error)) error {
	p, err := newProxy(n, m, freeAddr)
	// A child process that is just starting may have inherited the listener with which a port was probed.
	for try := 1; try < proxyTries && errors.Is(err, syscall.EADDRINUSE); try++ {
		p, err = newProxy(n, m, freeAddr)
	}
	if err != nil {
		return fmt.Errorf("proxy of %s: %w", m.GossipAddr, err)
	}
	m.proxy = p
	n.mu.Lock()
	n.members = append(n.members, m)
	n.mu.Unlock()
	p.serve()
	return nil
}

func (n *Network) all() []*Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.members
}

// Cut partitions the network so that only members of the same group can communicate. Members that are not
// listed form one more group. Cut replaces any earlier partition.
func (n *Network) Cut(groups ...[]*Member) {
	n.disturbed.Store(true)
	n.set(func() {
		for i, group := range groups {
			for _, m := range group {
				n.groups[m] = i + 1
			}
		}
	})
}

// Delay adds latency d to all TCP traffic to and from a member. Zero removes it.
func (n *Network) Delay(m *Member, d time.Duration) {
	n.disturbed.Store(true)
	m.proxy.delay.Store(int64(d))
}

// DelayBetween sets the one-way latency between two members, for TCP and UDP in both directions. Zero
// removes it. It adds to the latency that Delay sets, and does not apply to the TCP handshake. It may be
// called before the members start.
func (n *Network) DelayBetween(a, b *Member, oneWay time.Duration) {
	n.disturbed.Store(true)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linkDelays[[2]*Member{a, b}], n.linkDelays[[2]*Member{b, a}] = oneWay, oneWay
}

// linkDelay returns the latency that DelayBetween has set. A nil member has none.
func (n *Network) linkDelay(a, b *Member) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.linkDelays[[2]*Member{a, b}]
}

// Heal removes the partition.
func (n *Network) Heal() { n.set(func() {}) }

func (n *Network) set(regroup func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.groups = map[*Member]int{}
	regroup()
	close(n.changed)
	n.changed = make(chan struct{})
}

// partitioned reports whether two members cannot reach each other. It also returns a channel that is closed
// when the answer may have changed. A nil member stands for a process outside the ring.
func (n *Network) partitioned(a, b *Member) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return a != nil && b != nil && n.groups[a] != n.groups[b], n.changed
}

// waitConnected blocks until two members can reach each other. It returns false if the network is closed
// first.
func (n *Network) waitConnected(a, b *Member) bool {
	for {
		partitioned, changed := n.partitioned(a, b)
		if !partitioned {
			return true
		}
		select {
		case <-changed:
		case <-n.closed:
			return false
		}
	}
}

// senderOf returns a function that identifies the member that dialed c. Identification is expensive, so the
// function returns nil as long as the network is undisturbed.
func (n *Network) senderOf(c net.Conn) func() *Member {
	identify := sync.OnceValue(func() *Member { return n.dialer(c) })
	return func() *Member {
		if !n.disturbed.Load() {
			return nil
		}
		return identify()
	}
}

// dialer returns the member whose process holds the other end of a loopback
// connection, or nil if no member does.
func (n *Network) dialer(c net.Conn) *Member {
	name, ok := socketName(c.RemoteAddr().(*net.TCPAddr), c.LocalAddr().(*net.TCPAddr))
	if !ok {
		return nil // already closed
	}
	// Connections that arrive during a scan wait for it and share its result, so scans cannot pile up. A
	// socket that a later scan has missed was closed in the meantime, and does not need another one.
	arrived := time.Now()
	n.socketsMu.Lock()
	defer n.socketsMu.Unlock()
	if n.sockets[name] == nil && n.scanned.Before(arrived) {
		n.sockets, n.scanned = map[string]*Member{}, time.Now()
		for _, m := range n.all() {
			for _, open := range socketsOf(int(m.pid.Load())) {
				n.sockets[open] = m
			}
		}
	}
	return n.sockets[name]
}

// byGossipAddr returns the member that listens on a gossip address, or nil. memberlist sends its packets
// from that address.
func (n *Network) byGossipAddr(addr string) *Member {
	members := n.all()
	i := slices.IndexFunc(members, func(m *Member) bool { return m.GossipAddr == addr })
	if i < 0 {
		return nil
	}
	return members[i]
}

// Close stops the proxies and waits for their goroutines.
func (n *Network) Close() {
	close(n.closed)
	for _, m := range n.all() {
		m.proxy.close()
	}
	n.wg.Wait()
}
