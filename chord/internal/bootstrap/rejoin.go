package bootstrap

import (
	"errors"
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// A restarted member rejoins only after its peers have confirmed that its data directory is not stale; see
// chord/internal/protocol/restart. Before that, it checks whether another process with its identity still
// answers, either to this node or to a peer. If one does, this node's directory is the copy, whatever the
// two incarnation numbers are.

// rejoin activates the stored configuration of a restarted member. The member counts toward quorums once
// the others confirm that they have seen neither a later incarnation of it nor higher marks.
func (b *Bootstrapper) rejoin(conf *ring.Configuration, yields bool, start *restart.Restart) {
	r := &rejoinEnv{bootstrapper: b, view: b.core.Gossip, conf: conf, yields: yields, incarnation: start.Incarnation, began: time.Now()}
	b.core.SetReason("member is rejoining: checking whether another process is using this data directory or a copy of it")
	if r.awaitGossip() != nil {
		return
	}
	// Gossip may still list the previous incarnation, which no longer answers. If a rival does answer,
	// watchConflict stops the node.
	if b.core.Gossip.CheckConflicts() != nil || r.mustNotServe() {
		return
	}
	// The mesh must not start earlier, because its connections replace those of the previous incarnation.
	if err := b.core.Mesh.Start(); err != nil {
		b.core.Fail(err)
		return
	}
	b.core.SetReason("member is rejoining: data directory not yet verified against its peers")
	if err := start.Rejoin(r); err != nil && !errors.Is(err, errNodeFailed) && b.core.Context().Err() == nil {
		b.core.Fail(err)
	}
}

// errNodeFailed aborts a rejoin after the node has already been failed with the actual cause.
var errNodeFailed = errors.New("the node has failed")

// rejoinEnv is the environment in which restart.Restart.Rejoin runs.
type rejoinEnv struct {
	bootstrapper *Bootstrapper
	view         gossipView
	conf         *ring.Configuration // the stored configuration
	yields       bool
	incarnation  restart.Incarnation
	began        time.Time
	returning    returningMembers
}

// gossipView is what a rejoining member learns about other nodes from gossip.Gossip.
type gossipView interface {
	Members() []gossip.Node
	Returning() []gossip.Node
	SeedsTried() <-chan struct{}
}

// awaitGossip waits until gossip has had the chance to learn of other incarnations of this member. It does
// not wait for unreachable seeds once another member has responded.
func (r *rejoinEnv) awaitGossip() error {
	c := r.bootstrapper.core
	for r.Now() < seedTimeout(r.conf, c.ID, r.view.Members()) {
		select {
		case <-r.view.SeedsTried():
			return nil
		case <-time.After(restart.DefaultTimeouts.Interval):
		case <-c.Context().Done():
			return c.Context().Err()
		}
	}
	return nil
}

// seedTimeout returns how long the member self waits for its seeds, given the nodes that gossip lists.
func seedTimeout(conf *ring.Configuration, self ring.ID, nodes []gossip.Node) time.Duration {
	timeout := restart.DefaultTimeouts.OpenAfter
	for _, g := range nodes {
		if _, member := conf.Member(g.ID); !member || g.ID == self || g.State != gossip.Alive {
			continue
		}
		if !g.Returning {
			return 0
		}
		timeout = restart.DefaultTimeouts.OpenEarlyAfter // a member that has just restarted may know of no other
	}
	return timeout
}

func (r *rejoinEnv) Now() time.Duration { return time.Since(r.began) }

func (r *rejoinEnv) Configuration() *ring.Configuration {
	if st := r.bootstrapper.core.State(); st != nil {
		return st.Placement.Configuration()
	}
	return r.conf
}

func (r *rejoinEnv) Alive() (ids []ring.ID) {
	conf := r.Configuration()
	for _, g := range r.view.Members() {
		_, member := conf.Member(g.ID)
		alive := r.bootstrapper.core.Answers(&g)
		if g.ID != r.bootstrapper.core.ID && alive && (member || g.Role == gossip.RoleMember && g.RingID == conf.RingID) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

func (r *rejoinEnv) DirState() restart.DirState {
	return restart.DirState(r.bootstrapper.core.Store.RejoinState())
}

// dialReturning makes the mesh dial the members that have also restarted, at their new addresses. They may
// need this member's answer as much as it needs theirs, and neither side would otherwise dial until gossip
// has declared a previous incarnation dead.
func (r *rejoinEnv) dialReturning() {
	c := r.bootstrapper.core
	if peers := r.returning.update(r.view.Returning()); len(peers) > 0 {
		c.Mesh.HandlePeers(peers)
	}
}

// returningMembers is the set of restarted members that the mesh has been told about. The mesh retries a
// failed dial by itself, and telling it again would reset its backoff.
type returningMembers map[gossip.Node]bool

// update replaces the set with the members among nodes, and returns those that are new.
func (r *returningMembers) update(nodes []gossip.Node) (added []mesh.Peer) {
	known := *r
	*r = returningMembers{}
	for _, g := range nodes {
		if g.Role != gossip.RoleMember || g.MeshAddr == "" {
			continue
		}
		(*r)[g] = true
		if !known[g] {
			added = append(added, mesh.Peer{ID: g.ID, Name: g.Name, Addr: g.MeshAddr, Role: mesh.RoleMember, RingID: g.RingID, Epoch: g.Epoch})
		}
	}
	return added
}

func (r *rejoinEnv) Ask(members []ring.ID) (map[ring.ID]restart.Seen, error) {
	r.dialReturning()
	at := r.bootstrapper.core.Gossip.Self()
	answers := map[ring.ID]restart.Seen{}
	for id, seen := range r.bootstrapper.exchangeIncarnations(members, &IncarnationRequest{Returning: at.Returning, Self: r.incarnation, GossipAddr: at.GossipAddr}) {
		if seen.Living != "" {
			r.bootstrapper.refuseDataDir(&gossip.ConflictError{Node: gossip.Node{ID: r.bootstrapper.core.ID, Name: r.bootstrapper.core.Name, GossipAddr: seen.Living, State: gossip.Alive}, SameID: true})
			return nil, errNodeFailed
		}
		answers[id] = seen.seen()
	}
	return answers, nil
}

func (r *rejoinEnv) Rejected(by ring.ID, why *restart.StaleError) error {
	name := r.bootstrapper.core.NameOf(by.Node())
	if m, ok := r.Configuration().Member(by); ok { // the node may not have activated this configuration yet
		name = m.Name
	}
	r.bootstrapper.refuseDataDir(r.bootstrapper.opts.NewRestoredError(name, r.incarnation.Boot, why))
	return errNodeFailed
}

// mustNotServe reports whether the member is alone in its ring and must not continue with it. In that case
// it may block until the node stops; see mayStayAlone.
func (r *rejoinEnv) mustNotServe() bool {
	return r.bootstrapper.opts.aloneWithSeeds(r.bootstrapper.core.ID, r.conf) && !r.bootstrapper.mayStayAlone(r.conf, r.yields)
}

func (r *rejoinEnv) Open() error {
	if r.mustNotServe() { // check again, since a seed may have answered in the meantime
		return errNodeFailed
	}
	return r.bootstrapper.activate(r.conf)
}

func (r *rejoinEnv) Admit() error {
	if r.mustNotServe() || r.bootstrapper.core.Gossip.CheckConflicts() != nil {
		return errNodeFailed
	}
	if err := r.bootstrapper.core.Store.MarkAdmitted(); err != nil {
		return err
	}
	r.bootstrapper.core.Mesh.MarkAdmitted()
	// Notify the members directly, because gossip takes a moment. If this member stopped before they knew,
	// they would take an old directory for its newest.
	r.bootstrapper.exchangeIncarnations(r.Alive(), &IncarnationRequest{Self: r.incarnation})
	if err := r.bootstrapper.core.Gossip.MarkAdmitted(); err != nil {
		return err
	}
	if err := r.bootstrapper.learnTime(r.Configuration()); err != nil {
		return err
	}
	r.bootstrapper.core.SetInQuorum(true)
	r.bootstrapper.core.Peers.Wake()
	return nil
}

func (r *rejoinEnv) Sleep(d time.Duration) error { return core.Sleep(r.bootstrapper.core.Context(), d) }

// watchConflict stops the node when another node has its name or identity.
func (b *Bootstrapper) watchConflict() {
	select {
	case err := <-b.core.Gossip.Conflict():
		b.handleConflict(err)
	case <-b.core.Context().Done():
	}
}

// handleConflict fails the node because another node has its name or identity. If a node with its identity
// was there first, this data directory is a copy that lacks that node's writes, so it is also marked as
// refused.
func (b *Bootstrapper) handleConflict(err error) {
	var c *gossip.ConflictError
	if errors.As(err, &c) && c.SameID && !c.Node.Returning && b.core.Gossip.Self().Returning {
		b.refuseDataDir(err)
		return
	}
	b.core.Fail(err)
}

// refuseDataDir fails the node and marks its data directory so that later starts fail too. Each start
// increments the incarnation number, which would otherwise soon pass the one that the peers have seen.
func (b *Bootstrapper) refuseDataDir(why error) {
	if err := b.core.Store.MarkStale(); err != nil {
		b.core.Fail(fmt.Errorf("%w (could not record this in the data directory: %w)", why, err))
		return
	}
	b.core.Fail(why)
}
