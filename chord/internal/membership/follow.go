package membership

import (
	"errors"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// epochFollower catches up with nodes that are in a newer configuration, as their messages, the mesh or
// gossip reveal. It has its own goroutine, because an operation that needs a quorum cannot complete while
// this node is behind the others.
type epochFollower struct {
	reconfigurer *Reconfigurer
	kick         chan struct{}

	mu    sync.Mutex
	ahead map[ring.Node]bool

	// timeouts counts the consecutive attempts in which a node did not answer in time.
	timeouts int
	// gaps holds the nodes that lack the configuration after epoch.
	epoch uint64
	gaps  map[ring.Node]bool
}

func newEpochFollower(r *Reconfigurer) *epochFollower {
	return &epochFollower{reconfigurer: r, kick: make(chan struct{}, 1), ahead: map[ring.Node]bool{}}
}

// OnGossip makes the node catch up if gossip reports a newer configuration.
func (r *Reconfigurer) OnGossip(g gossip.Node) {
	if st := r.core.State(); st != nil && g.Epoch > st.Placement.Configuration().Epoch {
		r.epochFollower.wake()
	}
}

// OnPeerRing makes the node catch up if a connected peer reports a newer configuration.
func (r *Reconfigurer) OnPeerRing(p mesh.Peer) { r.epochFollower.onPeerRing(p) }

// OnBehind makes the node catch up with nodes whose messages came from a newer configuration.
func (r *Reconfigurer) OnBehind(ahead []ring.Node) { r.epochFollower.noteAhead(ahead) }

// noteAhead records that nodes are in a newer configuration, and wakes the follower.
func (f *epochFollower) noteAhead(nodes []ring.Node) {
	f.mu.Lock()
	for _, node := range nodes {
		f.ahead[node] = true
	}
	f.mu.Unlock()
	f.wake()
}

// onPeerRing handles a peer's announcement of its ring and epoch, which arrives sooner than gossip.
func (f *epochFollower) onPeerRing(p mesh.Peer) {
	st := f.reconfigurer.core.State()
	if st == nil || p.Role != mesh.RoleMember {
		return
	}
	if current := st.Placement.Configuration(); p.RingID == current.RingID && p.Epoch > current.Epoch {
		f.noteAhead([]ring.Node{p.ID.Node()})
	}
}

func (f *epochFollower) wake() {
	select {
	case f.kick <- struct{}{}:
	default:
	}
}

// run catches up whenever the node is behind, until the node stops.
func (f *epochFollower) run() {
	for {
		interval := core.IdleInterval
		if f.reconfigurer.core.State() != nil {
			err := f.follow()
			if err != nil {
				interval = core.BusyInterval
			}
			f.reconfigurer.setCatchUpError(err)
		}
		select {
		case <-f.kick:
		case <-tick.Next(interval):
		case <-f.reconfigurer.core.Context().Done():
			return
		}
	}
}

// setCatchUpError records why this node could not catch up. A nil error clears the reason.
func (r *Reconfigurer) setCatchUpError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.catchUpError = ""
	if err != nil {
		r.catchUpError = "catching up with the ring: " + err.Error()
	}
}

// follow catches up with the first node that is ahead and has the missing configurations.
func (f *epochFollower) follow() error {
	r := f.reconfigurer
	current := r.core.State().Placement.Configuration()
	f.mu.Lock()
	ahead := f.ahead
	f.ahead = map[ring.Node]bool{}
	f.mu.Unlock()
	for _, id := range r.membersAhead(current) {
		ahead[id.Node()] = true
	}
	var errs []error
	timeout, timedOut := core.MemberTimeoutAfter(f.timeouts), false
	for node := range ahead {
		began := time.Now()
		err := r.catchUp(node, timeout)
		if err == nil {
			f.timeouts = 0
			return nil
		}
		timedOut = timedOut || time.Since(began) >= timeout
		if errors.Is(err, reconfig.ErrGap) {
			f.noteGap(current.Epoch, node)
		}
		errs = append(errs, err)
	}
	if timedOut {
		f.timeouts++
	}
	f.checkChainLost(current.Epoch)
	return errors.Join(errs...)
}

// membersAhead returns the live members that gossip reports in a newer configuration.
func (r *Reconfigurer) membersAhead(current *ring.Configuration) (ids []ring.ID) {
	for _, g := range r.core.Gossip.Members() {
		if g.ID != r.core.ID && g.RingID == current.RingID && g.Epoch > current.Epoch && r.core.Answers(&g) && g.Role == gossip.RoleMember {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// noteGap records that a node lacks the configuration after epoch. Members that joined later never had it.
func (f *epochFollower) noteGap(epoch uint64, node ring.Node) {
	if f.epoch != epoch || f.gaps == nil {
		f.epoch, f.gaps = epoch, map[ring.Node]bool{}
	}
	f.gaps[node] = true
}

// checkChainLost treats this node as removed if no member still has the configuration after epoch.
func (f *epochFollower) checkChainLost(epoch uint64) {
	r := f.reconfigurer
	if f.epoch != epoch {
		return
	}
	var newest *ring.Configuration
	for node := range f.gaps {
		if conf, err := r.FetchConfiguration(node); err == nil && (newest == nil || conf.Epoch > newest.Epoch) {
			newest = conf
		}
	}
	if newest == nil {
		return
	}
	alive := map[ring.ID]bool{}
	for _, g := range r.core.Gossip.Members() {
		alive[g.ID] = r.core.Answers(&g)
	}
	if chainLost(newest, r.core.ID, func(id ring.ID) bool { return f.gaps[id.Node()] }, func(id ring.ID) bool { return alive[id] }) {
		r.core.FailRemoved("the ring configurations that it missed are no longer available")
	}
}

// chainLost reports whether no other member can have the configurations that this node needs to catch up:
// every live member lacks them, and those that lack them cover the ring or are all the others. It is false
// during a ring change, because this node may hold keys that joining members have yet to copy.
func chainLost(newest *ring.Configuration, self ring.ID, lacks, alive func(ring.ID) bool) bool {
	if newest.Joint() {
		return false
	}
	allLack := true
	for _, m := range newest.New.Members {
		switch {
		case m.ID == self, lacks(m.ID):
		case alive(m.ID):
			return false
		default:
			allLack = false
		}
	}
	return allLack || newest.New.Covers(func(m ring.Member) bool { return m.ID != self && lacks(m.ID) })
}
