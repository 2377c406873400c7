package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// candidate is a peer that may be dialed.
type candidate struct {
	peer Peer
	// hearsay means that the peer is known only from other peers, not from gossip.
	hearsay  bool
	failures int           // consecutive failures
	next     time.Duration // earliest time for the next dial
	lastErr  error
	attempt  *attempt // the dial in progress, or nil
	// misled is the address at which the last attempt's handshake failed, or empty. Another node may have it.
	misled string
}

// attempt is a dial in progress.
type attempt struct {
	stop      context.CancelFunc
	helloSent bool
	// reached is the address that accepted the connection. Only the attempt's goroutine uses it.
	reached string
	// extra means that the peer is a better neighbor than a connected one, so the attempt does not count
	// against MaxOutgoing.
	extra bool
}

func (a *attempt) cancel() {
	if a != nil {
		a.stop()
	}
}

// backoff returns the delay after the given number of consecutive failures. random is in [0, 1).
func backoff(failures int, random float64) time.Duration {
	d := maxBackoff
	if failures < 10 {
		d = min(minBackoff<<max(failures-1, 0), maxBackoff)
	}
	return d/2 + time.Duration(random*float64(d/2))
}

// dialFailed records a failed dial.
func (cand *candidate) dialFailed(now time.Duration, err error) {
	cand.failures++
	cand.lastErr = err
	cand.next = now + backoff(cand.failures, rand.Float64())
}

// connLost records the end of a connection. A short-lived connection counts as a failure, so that a peer
// that accepts and then drops connections costs no more than one that is down.
func (cand *candidate) connLost(now, lasted time.Duration) {
	if lasted >= maxBackoff {
		cand.failures = 0
	}
	cand.failures++
	cand.next = now + backoff(cand.failures, rand.Float64())
}

// HandlePeers adds peers that gossip considers alive (js2p's __handle_peers). The mesh dials successors and
// fingers first, then other peers up to MaxOutgoing, and keeps retrying. A peer whose previous dial failed
// is retried immediately. This node itself is skipped, and so is an invalid peer, such as one without an ID
// or address, which is also logged.
func (m *Mesh) HandlePeers(peers []Peer) { m.handlePeers(peers, false) }

func (m *Mesh) handlePeers(peers []Peer, hearsay bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range peers {
		if p.ID == m.cfg.ID {
			continue
		}
		if err := p.validate(); err != nil {
			m.warn(p.ID.Short(), "ignored an invalid peer", "error", err)
			continue
		}
		m.addCandidate(p, hearsay)
	}
	m.publish()
	m.wakeDialer()
}

// addCandidate adds or updates a candidate. The caller must hold m.mu and call publish afterwards.
func (m *Mesh) addCandidate(p Peer, hearsay bool) {
	if !hearsay {
		delete(m.forgotten, p.ID)
	} else if at, ok := m.forgotten[p.ID]; ok && m.now()-at < forgetFor {
		return
	}
	cand := m.candidates[p.ID]
	switch {
	case cand == nil && len(m.candidates) >= maxCandidates:
		m.stats.peersDropped.Add(1)
		m.warn("", "ignored a peer: peer limit reached", "peer", p, "limit", maxCandidates)
		return
	case cand == nil:
		m.candidates[p.ID] = &candidate{peer: p, hearsay: hearsay}
		return
	case hearsay:
		return // hearsay never overrides existing information
	}
	if cand.peer.Addr != p.Addr {
		cand.attempt.cancel() // the old address may never respond
	}
	cand.peer, cand.hearsay = p, false
	cand.failures, cand.next = 0, 0
}

// wakeDialer makes dialLoop plan again. It never blocks.
func (m *Mesh) wakeDialer() {
	select {
	case m.dialWake <- struct{}{}:
	default:
	}
}

// dialLoop starts dials when something has changed or a backoff has expired. It sleeps in between, no
// matter how many peers are down.
func (m *Mesh) dialLoop() {
	defer m.wg.Done()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-m.ctx.Done():
			return
		case <-m.dialWake:
		case <-timer.C:
		}
		if wait := m.planDials(); wait > 0 {
			timer.Reset(wait)
		} else {
			timer.Stop()
		}
	}
}

// planDials starts the dials that are due. It returns the time until the next one, or 0 if none is
// scheduled.
func (m *Mesh) planDials() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.rankingStale {
		m.ranking, m.neighbors = m.rank()
		m.rankingStale = false
	}
	now, dialing, used, extras := m.now(), 0, 0, 0
	for id, cand := range m.candidates {
		if cand.attempt == nil {
			continue
		}
		dialing++
		switch {
		case m.conns[id.Node()] != nil: // counted below, as a connection
		case cand.attempt.extra:
			extras++
		default:
			used++
		}
	}
	var spare []*Conn // outgoing connections to non-neighbors, farthest first
	for _, c := range m.conns {
		if c.outgoing {
			used++
			if !m.neighbors[c.id] {
				spare = append(spare, c)
			}
		}
	}
	slices.SortFunc(spare, func(a, b *Conn) int {
		return m.cfg.ID.Distance(b.id).Compare(m.cfg.ID.Distance(a.id))
	})
	for ; used > m.cfg.MaxOutgoing && len(spare) > 0; used-- {
		m.evict(spare[0])
		spare = spare[1:]
	}
	spare = spare[min(extras, len(spare)):]
	var next time.Duration
	for _, id := range m.ranking {
		cand := m.candidates[id]
		if cand == nil || cand.attempt != nil || m.conns[id.Node()] != nil {
			continue
		}
		extra := used >= m.cfg.MaxOutgoing && m.neighbors[id] && len(spare) > 0
		if used >= m.cfg.MaxOutgoing && !extra {
			continue
		}
		if cand.next > now {
			if next == 0 || cand.next < next {
				next = cand.next
			}
			continue
		}
		if dialing >= maxDialing {
			break // each finished dial wakes the dialer
		}
		dialing++
		if extra {
			spare = spare[1:]
		} else {
			used++
		}
		m.dial(cand, extra)
	}
	if next == 0 {
		return 0
	}
	return next - now
}

// evict closes an outgoing connection in favor of a better neighbor. If the peer needs the connection, it
// dials back. The caller must hold m.mu.
func (m *Mesh) evict(c *Conn) {
	delete(m.conns, c.node)
	m.publish()
	m.queueNotify(c.node)
	c.goodbye(errEvicted)
}

// rank returns the candidates in dialing order, and the set of up to MaxOutgoing neighbors among them. The
// caller must hold m.mu.
func (m *Mesh) rank() ([]ring.ID, map[ring.ID]bool) {
	var ids []ring.ID
	for id, cand := range m.candidates {
		if cand.peer.Role == RoleMember && (m.peer.RingID == "" || cand.peer.RingID == "" || m.peer.RingID == cand.peer.RingID) {
			ids = append(ids, id)
		}
	}
	first := ring.Neighbours(m.cfg.ID, ids, min(successors, m.cfg.MaxOutgoing))
	first = first[:min(len(first), m.cfg.MaxOutgoing)]
	neighbors := make(map[ring.ID]bool, len(first))
	for _, id := range first {
		neighbors[id] = true
	}
	slices.SortFunc(ids, func(a, b ring.ID) int { return m.cfg.ID.Distance(a).Compare(m.cfg.ID.Distance(b)) })
	for _, id := range ids {
		if !neighbors[id] {
			first = append(first, id)
		}
	}
	return first, neighbors
}

// dial starts an attempt. The caller must hold m.mu.
func (m *Mesh) dial(cand *candidate, extra bool) {
	ctx, stop := context.WithCancel(m.ctx)
	a := &attempt{stop: stop, extra: extra}
	cand.attempt = a
	p, misled := cand.peer, cand.misled
	m.wg.Go(func() {
		defer stop()
		err := m.connect(ctx, a, p, m.addresses(p, misled))
		if err != nil && ctx.Err() != nil {
			err = ctx.Err()
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		m.finishDial(p, a, err)
		m.wakeDialer()
	})
}

// finishDial records the outcome of an attempt. The caller must hold m.mu.
func (m *Mesh) finishDial(p Peer, a *attempt, err error) {
	cand := m.candidates[p.ID]
	if cand == nil || cand.attempt != a {
		return // forgotten in the meantime
	}
	cand.attempt, cand.misled = nil, ""
	if err == nil {
		return
	}
	cand.dialFailed(m.now(), err)
	m.stats.dialsFailed.Add(1)
	r := new(RefusedError)
	switch {
	case errors.Is(err, context.Canceled), errors.As(err, &r) && r.Reason == RefusedDuplicate:
		m.log.Debug("dial abandoned", "peer", p, "reason", err)
	default:
		cand.misled = a.reached
		m.warn(warnKey(p.ID.Short(), err), "dial failed", "peer", p, "error", err)
	}
	if cand.hearsay && cand.failures >= maxHearsayFailures && m.conns[p.ID.Node()] == nil {
		delete(m.candidates, p.ID)
		m.publish()
	}
}

// Dialing returns the peers without a connection that the mesh is dialing, or will dial again after a failure.
func (m *Mesh) Dialing() map[ring.Node]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	dialing := map[ring.Node]bool{}
	for id, cand := range m.candidates {
		if m.conns[id.Node()] == nil && (cand.attempt != nil || cand.lastErr != nil || cand.next > m.now()) {
			dialing[id.Node()] = true
		}
	}
	return dialing
}

// Awaiting returns sorted descriptions of the connections that are not established yet: dials in progress,
// failed dials with their errors, and incoming connections in their handshake (js2p's awaiting_ids).
func (m *Mesh) Awaiting() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	var list []string
	for _, nc := range m.awaiting.Conns() {
		list = append(list, fmt.Sprintf("incoming from %s: handshake", nc.RemoteAddr()))
	}
	for _, cand := range m.candidates {
		switch {
		case cand.attempt != nil && cand.attempt.helloSent:
			list = append(list, fmt.Sprintf("%s: handshake", cand.peer))
		case cand.attempt != nil:
			list = append(list, fmt.Sprintf("%s: dialing", cand.peer))
		case cand.lastErr != nil && m.conns[cand.peer.ID.Node()] == nil:
			list = append(list, fmt.Sprintf("%s: %v", cand.peer, cand.lastErr))
		}
	}
	slices.SortFunc(list, cmp.Compare[string])
	return list
}
