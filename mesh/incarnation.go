package mesh

import "github.com/chord-plugin/chord-plugin/chord/ring"

// A process may be paused or partitioned while its node is started elsewhere, for example when a hung
// machine's disk is attached to another machine. When the old process resumes, it knows nothing of what the
// newer incarnation has promised and stored, so no request may reach it. Its connections were closed when
// the newer incarnation connected. Peers that know of the newer incarnation refuse new ones, which is how
// the old process finds out.

// MarkAdmitted records that the node has been cleared to replace its previous incarnation.
func (m *Mesh) MarkAdmitted() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.returning = false
}

// checkSuperseded refuses a connection to a process that a later incarnation has replaced. A returning
// process may connect, so that it can ask whether it has been replaced. The caller must hold m.mu.
func (m *Mesh) checkSuperseded(c *Conn) *RefusedError {
	if c.start == 0 || c.returning || m.cfg.Later == nil {
		return nil
	}
	if later := m.cfg.Later(c.id, c.start); later > 0 {
		return refuse(RefusedSuperseded, "incarnation %d of %s has been superseded: while it was unresponsive, %s admitted incarnation %d, another process that keeps running",
			c.start, c.Peer(), m.peer, later)
	}
	return nil
}

// MarkPeerAdmitted records that an incarnation of a peer has replaced the earlier ones.
func (m *Mesh) MarkPeerAdmitted(id ring.ID, start uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.conns[id.Node()]
	if c == nil || c.id != id {
		return
	}
	if c.start == start {
		c.returning = false
	}
	if r := m.checkSuperseded(c); r != nil {
		m.disconnect(c, r)
	}
}

// handleRefusal converts a peer's refusal to an error, and calls OnOutlived if it applies.
func (m *Mesh) handleRefusal(r *refusal) *RefusedError {
	err := r.error()
	if err.Reason == RefusedSuperseded && m.cfg.OnOutlived != nil {
		m.cfg.OnOutlived(err)
	}
	return err
}

func (m *Mesh) seen(id ring.ID) uint64 {
	if m.cfg.Seen == nil {
		return 0
	}
	return m.cfg.Seen(id)
}

// checkSeen returns an error if another member has seen a later state of this node than the node has.
func (m *Mesh) checkSeen(theirs *hello) error {
	if theirs.Seen == 0 || theirs.Peer.Role != RoleMember || m.cfg.CheckSeen == nil {
		return nil
	}
	return m.cfg.CheckSeen(theirs.Peer.ID, theirs.Seen)
}
