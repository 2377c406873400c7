package mesh

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// nextHello returns this node's next hello. The caller must hold m.mu, so that sequence numbers follow the
// order in which connections were decided on.
func (m *Mesh) nextHello() *hello {
	m.seq++
	return &hello{Min: m.protocol[0], Max: m.protocol[1], Peer: m.peer, Boot: m.boot, Seq: m.seq, Level: m.cfg.Level,
		RingLevel: max(m.ringLevel, m.cfg.BaseLevel), Start: m.cfg.Start, Returning: m.returning}
}

// connect dials p at addrs and adds the connection to the routing table.
func (m *Mesh) connect(ctx context.Context, a *attempt, p Peer, addrs []string) error {
	nc, reached, err := m.dialFirst(ctx, addrs)
	if err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	a.reached = reached
	raw := nc
	up := false
	defer func() {
		if !up {
			raw.Close()
		}
	}()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	if err := nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)); err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	cfg, err := m.cfg.currentTLS()
	if err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	if cfg != nil {
		nc, err = startTLS(ctx, nc, cfg, p.Addr)
		if err != nil {
			return fmt.Errorf("dial %s: TLS: %w", p, err)
		}
	}

	m.mu.Lock()
	if m.conns[p.ID.Node()] != nil {
		m.mu.Unlock()
		// The peer would warn of a connection that closes without a reason.
		m.sendRefusal(nc, refuse(RefusedDuplicate, "%s has connected first", p), true)
		return nil
	}
	own := m.nextHello()
	own.Want, own.Seen = p.ID, m.seen(p.ID)
	a.helloSent = true
	m.mu.Unlock()
	b, err := appendHello(nil, own)
	if err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	if _, err := nc.Write(b); err != nil {
		return fmt.Errorf("dial %s: hello: %w", p, err)
	}
	in := newFrameReader(nc, maxHello)
	theirs, refused, err := readHello(in)
	switch {
	case err != nil:
		return fmt.Errorf("dial %s: %w", p, err)
	case refused != nil:
		if r := m.checkCertificate(nc, p); r != nil { // a refusal can stop this node
			return fmt.Errorf("dial %s: %w", p, r)
		}
		m.handleWrongNode(p, refused)
		return fmt.Errorf("dial %s: %w", p, m.handleRefusal(refused))
	}
	c := m.newConn(nc, in, theirs, true)
	m.mu.Lock()
	r := cmp.Or(m.checkOutdated(c), own.check(theirs, p.ID))
	m.mu.Unlock()
	if r == nil {
		r = m.checkCertificate(nc, theirs.Peer)
	}
	if r != nil {
		m.sendRefusal(nc, r, false)
		return fmt.Errorf("dial %s: %w", p, r)
	}
	if err := m.checkSeen(theirs); err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	if err := nc.SetDeadline(time.Time{}); err != nil {
		return fmt.Errorf("dial %s: %w", p, err)
	}
	c.queue, c.frames = m.appendPeers(nil), 1
	m.mu.Lock()
	r = m.recheckPeer(c, theirs.Peer) // SetRing may have been called in the meantime
	if r == nil && ctx.Err() != nil {
		r = refuse(RefusedForgotten, "%s no longer wants a connection to %s", m.peer, p)
	}
	if r == nil {
		r = m.connUp(c)
	}
	m.mu.Unlock()
	if r != nil {
		m.sendRefusal(nc, r, false)
		return fmt.Errorf("dial %s: %w", p, r)
	}
	up = true
	m.log.Info("connected", "peer", theirs.Peer, "dialled", true)
	return nil
}

// handleWrongNode handles a refusal from a different node at p's address, and adds that node as a
// candidate. p is kept for a retry if gossip reported it, and dropped if it was hearsay.
func (m *Mesh) handleWrongNode(p Peer, r *refusal) {
	if r.Reason != RefusedWrongNode || r.Peer.ID == p.ID || r.Peer.ID == m.cfg.ID || r.Peer.validate() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if cand := m.candidates[p.ID]; cand != nil && cand.hearsay {
		delete(m.candidates, p.ID)
	}
	m.addCandidate(r.Peer, true)
	m.publish()
}

// accept performs the handshake on an incoming connection.
func (m *Mesh) accept(nc net.Conn) error {
	raw := nc
	up := false
	defer func() {
		if !up {
			raw.Close()
		}
	}()
	defer context.AfterFunc(m.ctx, func() { raw.Close() })()
	if err := nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)); err != nil {
		return err
	}
	cfg, err := m.cfg.currentTLS()
	if err != nil {
		return err
	}
	if cfg != nil {
		tc := tls.Server(nc, cfg)
		if err := tc.HandshakeContext(m.ctx); err != nil {
			return fmt.Errorf("TLS: %w", err)
		}
		nc = tc
	}
	in := newFrameReader(nc, maxHello)
	theirs, refused, err := readHello(in)
	switch {
	case err != nil:
		return err
	case refused != nil:
		return refused.error() // no node begins with a refusal, and the certificate is still unchecked
	}
	if r := m.checkCertificate(nc, theirs.Peer); r != nil {
		m.sendRefusal(nc, r, true)
		return fmt.Errorf("from %s: %w", theirs.Peer, r)
	}
	if theirs.Want == m.cfg.ID { // otherwise Seen is about another node
		if err := m.checkSeen(theirs); err != nil {
			return err
		}
	}
	c := m.newConn(nc, in, theirs, false)
	own, r := m.admit(c, theirs)
	if r == nil {
		up = true
		m.log.Info("connected", "peer", theirs.Peer, "dialled", false)
		return nil
	}
	first := own == nil
	m.sendRefusal(nc, r, first)
	return fmt.Errorf("from %s: %w", theirs.Peer, r)
}

// checkCertificate refuses a peer whose certificate is not trusted, or does not match what the peer claims to be.
func (m *Mesh) checkCertificate(nc net.Conn, p Peer) *RefusedError {
	tc, ok := nc.(*tls.Conn)
	if ok && m.cfg.Trusts != nil {
		if err := m.cfg.Trusts(tc.ConnectionState().VerifiedChains); err != nil {
			return refuse(RefusedCertificate, "%s: %v", p, err)
		}
	}
	if !ok || m.cfg.Vouches == nil {
		return nil
	}
	if err := m.cfg.Vouches(tc.ConnectionState().PeerCertificates[0], p); err != nil { // TLS has required and verified a certificate
		return refuse(RefusedCertificate, "%s: %v", p, err)
	}
	return nil
}

// admit decides whether to accept an incoming connection. If so, it adds the connection to the routing
// table with this node's hello first in its queue. The decision and the hello's sequence number are one
// atomic step; see connUp.
func (m *Mesh) admit(c *Conn, theirs *hello) (*hello, *RefusedError) {
	peers := m.appendPeers(nil)
	m.mu.Lock()
	defer m.mu.Unlock()
	own := m.nextHello()
	own.Seen = m.seen(c.id)
	if r := cmp.Or(m.checkOutdated(c), own.check(theirs, ring.ID{})); r != nil {
		return nil, r
	}
	// If both sides dial at once, the connection dialed by the smaller ID wins. If that is this node and it
	// has sent its hello, its own connection is about to be established.
	if cand := m.candidates[c.id]; cand != nil && cand.attempt != nil {
		if cand.attempt.helloSent && m.cfg.ID.Compare(c.id) < 0 {
			return nil, refuse(RefusedDuplicate, "%s is already dialing %s", m.peer, theirs.Peer)
		}
	}
	incoming := 0
	for _, other := range m.conns {
		if !other.outgoing && other.id != c.id {
			incoming++
		}
	}
	if incoming >= m.cfg.MaxIncoming {
		return nil, refuse(RefusedFull, "%s has reached its limit of %d incoming connections", m.peer, m.cfg.MaxIncoming)
	}
	b, err := appendHello(nil, own)
	if err != nil {
		return nil, refuse(RefusedMalformed, "%v", err)
	}
	c.queue, c.frames = append(b, peers...), 2
	if err := c.nc.SetDeadline(time.Time{}); err != nil {
		return nil, refuse(RefusedMalformed, "%v", err)
	}
	if r := m.connUp(c); r != nil {
		return nil, r
	}
	return own, nil
}

// sendRefusal sends the reason for a refusal on a best-effort basis, because the peer may be gone.
func (m *Mesh) sendRefusal(nc net.Conn, r *RefusedError, first bool) {
	b, err := appendRefusal(nil, m.self(), r, first)
	if err == nil && nc.SetDeadline(time.Now().Add(m.cfg.HandshakeTimeout)) == nil {
		_, err = nc.Write(b)
	}
	if err != nil {
		m.log.Debug("could not send refusal", "remote", nc.RemoteAddr(), "error", err)
	}
}

// listen accepts connections until the listener is closed.
func (m *Mesh) listen() {
	defer m.wg.Done()
	pause := time.Duration(0)
	for {
		nc, err := m.listener.Accept()
		if m.ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
			if err == nil {
				nc.Close()
			}
			return
		}
		if err != nil { // possibly temporary, such as too many open files
			pause = min(max(2*pause, 5*time.Millisecond), time.Second)
			m.warn("", "accept failed", "address", m.Addr(), "error", err)
			timer := time.NewTimer(pause)
			select {
			case <-m.ctx.Done():
			case <-timer.C:
			}
			timer.Stop()
			continue
		}
		pause = 0
		if !m.awaiting.Admit(nc, m.cfg.MaxAwaiting) {
			nc.Close()
			m.stats.awaitingFull.Add(1)
			m.warn("", "incoming connection dropped: too many concurrent handshakes", "limit", m.cfg.MaxAwaiting)
			continue
		}
		m.wg.Go(func() {
			err := m.accept(nc)
			m.awaiting.Release(nc)
			if err == nil {
				return
			}
			m.stats.refused.Add(1)
			r := new(RefusedError)
			if errors.As(err, &r) && r.Reason == RefusedDuplicate || m.ctx.Err() != nil {
				m.log.Debug("incoming connection discarded", "remote", nc.RemoteAddr(), "reason", err)
				return
			}
			host, _, splitErr := net.SplitHostPort(nc.RemoteAddr().String())
			if splitErr != nil {
				host = nc.RemoteAddr().String()
			}
			m.warn(warnKey(host, err), "incoming connection refused", "remote", nc.RemoteAddr(), "error", err)
		})
	}
}

// appendPeers appends a 'peers' message with up to maxPeersSent connected members. Members that are only known would
// pass from each new node to the next, long after they have ended.
func (m *Mesh) appendPeers(dst []byte) []byte {
	t := m.table.Load()
	peers := make([]Peer, 0, min(len(t.direct), maxPeersSent))
	for _, c := range t.direct {
		if p := c.Peer(); p.Role == RoleMember && len(peers) < maxPeersSent {
			peers = append(peers, p)
		}
	}
	b, err := Marshal(peers)
	if err != nil {
		m.log.Error("could not encode the peers message", "error", err)
		b, peers = []byte{0x90}, nil // an empty array
	}
	o := outgoing{kind: kindPeers, body: b}
	return o.append(dst)
}

// handlePeersFrame handles a 'peers' message.
func (m *Mesh) handlePeersFrame(body []byte) error {
	var peers []Peer
	if err := Unmarshal(body, &peers); err != nil {
		return fmt.Errorf("peers: %w", err)
	}
	if len(peers) > maxPeersSent {
		return fmt.Errorf("%w peers: %d, the limit is %d", ErrMalformed, len(peers), maxPeersSent)
	}
	m.handlePeers(peers, true)
	return nil
}
