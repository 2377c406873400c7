package mesh

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// table is the routing table that senders read. It is immutable and is replaced on each change.
type table struct {
	direct  map[ring.Node]*Conn
	known   map[ring.Node]Peer // candidates
	members []ring.ID          // the connected members, for relaying
}

// publish builds a new table from the current state. The caller must hold m.mu.
func (m *Mesh) publish() {
	t := &table{direct: maps.Clone(m.conns), known: make(map[ring.Node]Peer, len(m.candidates))}
	for id, cand := range m.candidates {
		t.known[id.Node()] = cand.peer
	}
	for _, c := range m.conns {
		if c.Peer().Role == RoleMember {
			t.members = append(t.members, c.id)
		}
	}
	m.table.Store(t)
	m.rankingStale = true
}

// RoutingTable returns the direct connections by node ID (js2p's routing_table).
func (m *Mesh) RoutingTable() map[ring.ID]*Conn {
	conns := map[ring.ID]*Conn{}
	for _, c := range m.table.Load().direct {
		conns[c.id] = c
	}
	return conns
}

// Silence returns the time since data last arrived on the direct connection to a node, or false if there is
// no such connection.
func (m *Mesh) Silence(of ring.Node) (time.Duration, bool) {
	c := m.table.Load().direct[of]
	if c == nil {
		return 0, false
	}
	return c.silence(m.now()), true
}

// Incarnation returns the Config.Start of the node on a direct connection, or 0 if there is none.
func (m *Mesh) Incarnation(of ring.Node) uint64 {
	if c := m.table.Load().direct[of]; c != nil {
		return c.start
	}
	return 0
}

// LastRTT returns the round-trip time of the last answered ping on the direct connection to a node, or 0 if
// there is none.
func (m *Mesh) LastRTT(to ring.Node) time.Duration {
	if c := m.table.Load().direct[to]; c != nil {
		return c.LastRTT()
	}
	return 0
}

// MinRTT returns the shortest round-trip time of the last few pings on the direct connection to a node, or 0
// if there is none. Load can only delay a ping, so the minimum reflects the distance. The first ping is sent
// as soon as the connection opens.
func (m *Mesh) MinRTT(to ring.Node) time.Duration {
	if c := m.table.Load().direct[to]; c != nil {
		return time.Duration(c.minRTT.Load())
	}
	return 0
}

// Connected reports whether there is a direct connection to the node.
func (m *Mesh) Connected(to ring.Node) bool { return m.table.Load().direct[to] != nil }

var (
	errReplaced  = errors.New("replaced by a newer connection to the peer")
	errForgotten = errors.New("the node is gone")
	errEvicted   = errors.New("closed in favor of a better neighbor")
)

// connUp adds a connection to the table after its handshake. Of two connections to the same peer, the one
// with the later hello is kept. A hello from a different process always counts as later, unless that
// process has been superseded. The caller must hold m.mu.
func (m *Mesh) connUp(c *Conn) *RefusedError {
	if m.closing {
		return refuse(RefusedForgotten, "%s is shutting down", m.peer)
	}
	if r := m.checkSuperseded(c); r != nil {
		return r
	}
	old := m.conns[c.node]
	if old != nil {
		if old.id != c.id {
			return refuse(RefusedCollision, "%s and %s share the first 64 bits of their IDs; start one of them with an empty data directory", c.Peer(), old.Peer())
		}
		if old.boot == c.boot && c.seq < old.seq {
			return refuse(RefusedDuplicate, "there is a newer connection between %s and %s", c.Peer(), m.peer)
		}
		if !c.returning && c.start > 0 && c.start < old.start {
			return refuse(RefusedDuplicate, "incarnation %d of %s is already connected, and this is incarnation %d", old.start, c.Peer(), c.start)
		}
	}
	m.conns[c.node] = c
	m.stats.connections.Add(1)
	if cand := m.candidates[c.id]; cand != nil {
		cand.lastErr, cand.misled = nil, ""
		if cand.hearsay {
			cand.peer = c.Peer()
		}
	} else if c.Peer().Role == RoleMember {
		m.addCandidate(c.Peer(), true)
	}
	m.publish()
	m.queueNotify(c.node)
	m.wakeDialer()
	m.meter(c)
	c.ping(m.now()) // timers depend on the round-trip time, so do not wait for the keepalive
	m.wg.Add(2)
	go c.writeLoop()
	go c.readLoop()
	if old != nil {
		old.close(errReplaced)
	}
	return nil
}

// connDown removes a connection from the table after its last frame has been read.
func (m *Mesh) connDown(c *Conn) {
	m.mu.Lock()
	if m.conns[c.node] == c {
		delete(m.conns, c.node)
		m.publish()
		m.queueNotify(c.node)
		if cand := m.candidates[c.id]; cand != nil {
			cand.connLost(m.now(), m.now()-c.since)
		}
		m.wakeDialer()
	}
	m.mu.Unlock()
	m.stats.connectionsLost.Add(1)
	m.forgetRoutes(c)
	m.failCalls(c)
	m.cancelInbound(c)
	c.mu.Lock()
	reason := c.err
	c.mu.Unlock()
	switch {
	case errors.Is(reason, errGoodbye), errors.Is(reason, errReplaced), errors.Is(reason, errForgotten),
		errors.Is(reason, errEvicted), errors.Is(reason, ErrClosed):
		m.log.Debug("connection closed", "peer", c.Peer(), "reason", reason)
	default:
		m.warn(warnKey(c.id.Short(), reason), "connection lost", "peer", c.Peer(), "reason", reason)
	}
}

// queueNotify tells notifyLoop that a node's connection has changed. The caller must hold m.mu.
func (m *Mesh) queueNotify(node ring.Node) {
	if !slices.Contains(m.changed, node) {
		m.changed = append(m.changed, node)
	}
	m.changedCond.Signal()
}

// notifyLoop calls OnPeer, in order for each peer. It exits once the mesh is closed and the end of every
// connection has been reported.
func (m *Mesh) notifyLoop() {
	defer m.wg.Done()
	reported := map[ring.Node]*Conn{}
	m.mu.Lock()
	defer m.mu.Unlock()
	for {
		for len(m.changed) == 0 {
			if m.closing && len(reported) == 0 && len(m.conns) == 0 {
				return
			}
			m.changedCond.Wait()
		}
		node := m.changed[0]
		m.changed = m.changed[1:]
		was, is := reported[node], m.conns[node]
		if was == is {
			continue
		}
		if is != nil {
			reported[node] = is
		} else {
			delete(reported, node)
		}
		m.mu.Unlock()
		if was != nil {
			m.cfg.OnPeer(was.Peer(), false)
		}
		if is != nil {
			m.cfg.OnPeer(is.Peer(), true)
		}
		m.mu.Lock()
	}
}

// Forget drops a node that gossip reports as dead or left. The mesh closes its connection and stops dialing
// it, and ignores other peers' reports of it for a minute. HandlePeers, or an incoming connection from the
// node, brings it back.
func (m *Mesh) Forget(id ring.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.forgotten) >= maxCandidates {
		clear(m.forgotten)
	}
	m.forgotten[id] = m.now()
	if cand := m.candidates[id]; cand != nil {
		cand.attempt.cancel()
		delete(m.candidates, id)
	}
	if c := m.conns[id.Node()]; c != nil && c.id == id {
		c.goodbye(errForgotten)
		delete(m.conns, id.Node())
		m.queueNotify(id.Node())
	}
	m.learned.drop(id)
	m.publish()
	m.wakeDialer()
}
