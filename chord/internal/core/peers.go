package core

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/proximity"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Peers combines what gossip and the mesh know about other nodes into hints for the shards: which nodes
// to prefer when sending requests. It is the only owner of reachability, and decides nothing else.
type Peers struct {
	core *Core
	kick chan struct{}

	avoided   atomic.Pointer[[]ring.Node] // sorted; see Avoided
	full      atomic.Pointer[[]ring.Node] // sorted; see Full
	slow      atomic.Pointer[[]ring.Node] // members whose link or disk is much slower than the median
	nearby    atomic.Pointer[[]ring.Node] // slow members that share a far site with this node
	distances atomic.Pointer[register.Distances]
	trips     atomic.Pointer[proximity.RoundTrips]

	// boots maps each node to its peerState.boot, for callers that must not wait for mu.
	boots sync.Map

	notifyMu  sync.Mutex        // orders the notifications to the shards
	proximity proximity.Tracker // guarded by notifyMu

	mu  sync.Mutex
	all map[ring.Node]*peerState
}

type peerState struct {
	id        ring.ID
	gossip    gossip.State // 0 if gossip has not seen the node
	zone      string       // as announced by the incarnation boot
	outdated  bool         // the incarnation boot runs a release before 0.7.0
	boot      uint64
	connected bool
	// suspected is when gossip last began to suspect the node.
	suspected time.Time
	// lost is when the direct connection broke. It is zero once the connection is back.
	lost time.Time
	// dialing is set while the mesh is trying to connect.
	dialing bool
	probes  probeState
	lag     gossip.Lag
	full    bool // its disk is full, so it rejects writes that grow a value
	// stalled is set while the node's disk does not respond.
	stalled bool
	// rejoining is set while the node is connected but not admitted, and ignores requests about keys.
	rejoining bool
	// seen holds the node's incarnations, as reported by gossip, and the marks that it has announced.
	seen restart.Seen
}

// suspectSilence is how long a node that gossip suspects must have been silent to count as unreachable. On
// a busy machine, gossip often suspects nodes that answer every request. The round trip to the node is added.
const suspectSilence = 500 * time.Millisecond

// probedSilence replaces suspectSilence for a node that the mesh has heard since gossip began to suspect it, as when
// UDP is blocked. The suspicion then says nothing, and a silence means something only if a probe falls into it.
const probedSilence = suspectSilence + probeInterval + IdleInterval

// lostGrace is how long a broken connection makes a node unreachable while gossip still considers it alive.
// The limit exists because the node may be reachable through other nodes.
const lostGrace = 3 * time.Second

func newPeers(c *Core) *Peers {
	p := &Peers{core: c, all: map[ring.Node]*peerState{}, kick: make(chan struct{}, 1)}
	p.avoided.Store(new([]ring.Node))
	p.full.Store(new([]ring.Node))
	return p
}

func (p *Peers) state(id ring.ID) *peerState {
	s := p.all[id.Node()]
	if s == nil {
		s = &peerState{id: id}
		p.all[id.Node()] = s
	}
	return s
}

// OnConnection is called by the mesh when a connection opens or closes.
func (p *Peers) OnConnection(peer mesh.Peer, up bool) {
	p.mu.Lock()
	s := p.state(peer.ID)
	s.connected, s.probes.last = up, time.Time{}
	if up {
		s.lost = time.Time{}
	} else {
		s.lost, s.rejoining = time.Now(), false
	}
	p.mu.Unlock()
	p.Wake()
}

// OnGossip is called by gossip when a node changes.
func (p *Peers) OnGossip(g gossip.Node) {
	p.mu.Lock()
	s := p.state(g.ID)
	before := s.gossip
	s.gossip, s.full, s.stalled = g.State, g.Full, g.Lag == gossip.Stalled
	if g.State == gossip.Suspect && before != gossip.Suspect {
		s.suspected = time.Now()
		s.probes.last = time.Time{} // An idle connection has been silent for seconds.
	}
	if s.boot != g.Boot {
		s.probes.missed = 0
	}
	s.zone, s.outdated, s.boot, s.lag = g.Zone, g.IsOutdated(), g.Boot, g.Lag
	p.boots.Store(g.ID.Node(), g.Boot)
	if !g.Returning { // a rejoining node may run on a stale copy of its data and never be admitted
		s.seen.RecordIncarnation(restart.Incarnation{Boot: g.Boot, Started: g.Started})
		p.saveSeen(s.id, s.seen)
	}
	p.mu.Unlock()
	if g.IsOutdated() {
		p.core.Mesh.Recheck(g.ID)
	}
	if !g.Returning {
		p.core.Mesh.MarkPeerAdmitted(g.ID, g.Boot)
	}
	switch g.State {
	case gossip.Alive:
		if g.MeshAddr != "" && g.Role == gossip.RoleMember {
			p.core.Mesh.HandlePeers([]mesh.Peer{{ID: g.ID, Name: g.Name, Addr: g.MeshAddr, Role: mesh.RoleMember, RingID: g.RingID, Epoch: g.Epoch}})
		}
	case gossip.Dead, gossip.Left:
		if before != g.State {
			p.core.Mesh.Forget(g.ID)
		}
	}
	p.Wake()
}

// Silence is Mesh.Silence for the incarnation that gossip knows. The mesh may be connected to a later one, which has
// restarted with another gossip key. It takes no lock.
func (p *Peers) Silence(node ring.Node) (time.Duration, bool) {
	boot, known := p.boots.Load(node)
	if known && p.core.Mesh.Incarnation(node) > boot.(uint64) {
		return 0, false
	}
	return p.core.Mesh.Silence(node)
}

// gossipIPs returns the IP addresses at which gossip knows a node. A node that has just restarted elsewhere has two.
func (p *Peers) gossipIPs(id ring.ID) (ips []netip.Addr) {
	for _, g := range slices.Concat(p.core.Gossip.Returning(), p.core.Gossip.Members()) {
		if g.ID != id {
			continue
		}
		addr, err := netip.ParseAddrPort(g.GossipAddr)
		if err == nil && !slices.Contains(ips, addr.Addr()) {
			ips = append(ips, addr.Addr())
		}
	}
	return ips
}

// SetRejoining records whether a member is waiting to be admitted. The shards treat it as unreachable until
// then, so that its admission restarts the rounds that it has ignored.
func (p *Peers) SetRejoining(node ring.Node, rejoining bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.all[node]; s != nil && s.rejoining != rejoining {
		s.rejoining = rejoining
		p.Wake()
	}
}

// IsOutdated reports whether gossip knows that the incarnation start of a node runs a release before 0.7.0. start is as
// for ZoneOf.
func (p *Peers) IsOutdated(id ring.ID, start uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[id.Node()]
	return s != nil && s.id == id && s.outdated && (start == 0 || s.boot == start)
}

// LaterIncarnation returns the number of the incarnation that has superseded a node's incarnation start, or
// 0 if there is none.
func (p *Peers) LaterIncarnation(id ring.ID, start uint64) uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[id.Node()]
	switch {
	case s == nil || s.id != id || s.seen.Last.Boot <= start:
		return 0
	case p.core.Role == mesh.RoleClient && !p.responsive(s):
		return 0 // this client may have outlived a restore of the whole ring from a backup
	}
	return s.seen.Last.Boot
}

// WithIncarnations calls f, under the lock, with what this node has seen of another node's incarnations,
// and returns that node's ID. If the node is not known, f is not called.
func (p *Peers) WithIncarnations(node ring.Node, f func(*restart.Seen)) (id ring.ID, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[node]
	if s == nil {
		return id, false
	}
	f(&s.seen)
	p.saveSeen(s.id, s.seen)
	return s.id, true
}

// Wake schedules a call of Notify. It does not block.
func (p *Peers) Wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// Start starts the goroutine that reports changes of reachability until the node stops.
func (p *Peers) Start() { p.core.Go(p.run) }

// run notifies the shards of every change until the node stops.
func (p *Peers) run() {
	for {
		if st := p.core.State(); st != nil {
			p.startProbes(st.Placement.Configuration().Nodes())
			p.Notify()
		} else {
			p.startProbes(p.ProbedWithoutRing())
		}
		select {
		case <-p.kick:
		case <-tick.Next(IdleInterval):
		case <-p.core.Context().Done():
			return
		}
	}
}

// Notify derives the members to avoid from the current configuration, and reports each node for which
// Avoided has changed, including one that is no longer a member. It also updates the distances and round
// trips, and forgets nodes that are not members and are gone. The node must have a configuration.
func (p *Peers) Notify() {
	p.notifyMu.Lock()
	defer p.notifyMu.Unlock()
	members := p.core.State().Placement.Configuration().Nodes()
	slices.Sort(members)
	p.mu.Lock()
	for node, s := range p.all {
		if s.gone() && !inSorted(members, node) {
			delete(p.all, node)
			p.boots.Delete(node)
			p.saveSeen(s.id, restart.Seen{})
		}
	}
	avoided := slices.DeleteFunc(members, p.preferred)
	full := slices.DeleteFunc(slices.Clone(avoided), func(member ring.Node) bool {
		s := p.all[member]
		return s == nil || !s.full || !p.answers(s)
	})
	p.mu.Unlock()
	p.full.Store(&full)
	before := *p.avoided.Swap(&avoided)
	for _, node := range slices.Concat(avoided, before) {
		if inSorted(avoided, node) != inSorted(before, node) {
			p.core.hooks.OnReachable(node)
		}
	}
	p.updateDistances()
	p.updateRoundTrips()
}

func inSorted(nodes []ring.Node, node ring.Node) bool {
	_, found := slices.BinarySearch(nodes, node)
	return found
}

// Avoided reports whether, as of the last Notify, a node is a member that shards and votes should not count
// on. It takes no lock.
func (p *Peers) Avoided(node ring.Node) bool { return inSorted(*p.avoided.Load(), node) }

// Full reports whether a member, which may be this node, answers requests but has a full disk. Such a member lacks the
// values that the others have stored meanwhile. It takes no lock.
func (p *Peers) Full(member ring.Node) bool {
	if member == p.core.ID.Node() {
		return p.core.measuredFull()
	}
	return inSorted(*p.full.Load(), member)
}

// preferred reports whether a member is expected to serve all requests about keys. The caller must hold p.mu.
func (p *Peers) preferred(member ring.Node) bool {
	s := p.all[member]
	if s == nil {
		return member == p.core.ID.Node()
	}
	return p.answers(s) && !s.full
}

// answers reports whether another member is expected to answer requests about keys. The caller must hold p.mu.
func (p *Peers) answers(s *peerState) bool {
	return !p.unreachable(s) && !s.routeless() && !s.stalled && !s.rejoining && p.core.InQuorum()
}

func (p *Peers) unreachable(s *peerState) bool {
	switch s.gossip {
	case gossip.Suspect:
		silence, connected := p.core.Mesh.Silence(s.id.Node())
		limit := suspectSilence
		if silence < time.Since(s.suspected) {
			limit = probedSilence
		}
		return !connected || silence > limit+p.RoundTrip(s.id.Node())
	case gossip.Dead, gossip.Left:
		return true
	case gossip.Alive:
		return !s.connected && !s.lost.IsZero() && time.Since(s.lost) < lostGrace
	}
	return !s.connected // gossip has not seen the node, and so will never declare it dead
}

// gone reports whether both gossip and the mesh have lost the node.
func (s *peerState) gone() bool {
	switch s.gossip {
	case gossip.Alive, gossip.Suspect:
		return false
	}
	return !s.connected && time.Since(s.lost) >= lostGrace
}

// Alive reports whether gossip or the mesh shows a node to be up. It is false for a node that neither has
// seen.
func (p *Peers) Alive(node ring.Node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[node]
	return s != nil && p.responsive(s)
}

// Gone reports whether a node that has been seen is believed to be down, and has no connection.
func (p *Peers) Gone(id ring.ID) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[id.Node()]
	return s != nil && !s.connected && p.unreachable(s)
}

func (p *Peers) responsive(s *peerState) bool {
	return (s.connected || s.gossip == gossip.Alive) && !p.unreachable(s)
}

// anySuspect reports whether gossip suspects any node. The mesh must then keep measuring silence, which it
// does not do while the node is idle.
func (p *Peers) anySuspect() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.all {
		if s.gossip == gossip.Suspect {
			return true
		}
	}
	return false
}

// Others returns the other nodes that appear to be up, including clients.
func (p *Peers) Others() (nodes []ring.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for node, s := range p.all {
		if node != p.core.ID.Node() && p.responsive(s) && !s.routeless() {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// Stalled reports whether a member is alive and has announced that its disk is stalled.
func (p *Peers) Stalled(node ring.Node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[node]
	return s != nil && s.stalled && p.responsive(s)
}

// Usable reports whether a member and its disk are believed to respond. It is false for another node
// that neither gossip nor the mesh has seen.
func (p *Peers) Usable(node ring.Node) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := p.all[node]
	if s == nil {
		return node == p.core.ID.Node()
	}
	return !p.unreachable(s) && !s.routeless() && !s.stalled
}

// SlowMembers returns the members that receive requests last, which may include this node.
func (p *Peers) SlowMembers() []ring.Node {
	if slow := p.slow.Load(); slow != nil {
		return *slow
	}
	return nil
}

// SetSlow replaces the set of slow members.
func (p *Peers) SetSlow(members []ring.Node) { p.slow.Store(&members) }

// NearbyMembers returns the members that count as slow only because their zone, which is also this node's,
// is far from the others.
func (p *Peers) NearbyMembers() []ring.Node {
	if nearby := p.nearby.Load(); nearby != nil {
		return *nearby
	}
	return nil
}

// SetNearby replaces the set of nearby members.
func (p *Peers) SetNearby(members []ring.Node) { p.nearby.Store(&members) }

// Slow reports whether member is slow to answer this node. It is false for this node and for nearby members.
func (p *Peers) Slow(member ring.Node) bool {
	return member != p.core.ID.Node() && slices.Contains(p.SlowMembers(), member) && !slices.Contains(p.NearbyMembers(), member)
}
