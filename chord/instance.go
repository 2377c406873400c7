package chord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// Instance runs a Node and replaces it if the ring removed it while it was down or partitioned. The
// instance then discards its data and rejoins as a new member. It does the same if its store is damaged,
// but waits until the other members have a quorum of every key, and keeps the damaged store. While it waits,
// it returns to that store if it can. A client is replaced if its ring time has got too far ahead of the members'.
// A node that has given up a lost ring in memory is replaced too, unless a host has used that ring through it.
//
// An Instance is done once it was closed, has left the ring, or its node has failed for any other reason.
type Instance struct {
	*keeper
	cfg  Config
	done chan struct{}
	wg   sync.WaitGroup
	// admit is Config.AdmitWrite, and admitReader Config.AdmitRead.
	admit, admitReader func(context.Context) error
	// used is set once the ring has answered a host, who must not take an empty ring for it.
	used atomic.Bool

	mu      sync.Mutex
	node    *Node
	next    chan struct{} // closed when node is replaced, or has failed for good
	ready   chan struct{} // closed when a node next begins to serve
	http    string
	left    chan struct{} // closed when the member has left the ring
	closing bool
	err     error
}

// Start opens a node, as Open does, and keeps it in the ring.
func Start(cfg Config) (*Instance, error) {
	node, err := openOrStandIn(cfg)
	if err != nil {
		return nil, err
	}
	return newInstance(node), nil
}

// openOrStandIn opens a node, or a stand-in for it if its store is damaged.
func openOrStandIn(cfg Config) (*Node, error) {
	node, err := Open(cfg)
	if errors.Is(err, store.ErrDamaged) {
		cfg.damage = err
		return Open(cfg)
	}
	return node, err
}

// newInstance returns an Instance for a node that is already open.
func newInstance(node *Node) *Instance {
	i := &Instance{cfg: node.cfg, node: node, http: node.cfg.HTTPAddr, done: make(chan struct{}), next: make(chan struct{}), left: make(chan struct{})}
	i.admit, i.admitReader = node.cfg.AdmitWrite, node.cfg.AdmitRead
	i.ready = make(chan struct{})
	i.keeper = locking.New(lockStore{i}, nil)
	i.wg.Go(i.supervise)
	return i
}

// maxKnownSeeds limits the seeds that a replacement node starts with.
const maxKnownSeeds = 64

// replaceable reports whether the node has stopped in a way that an Instance answers with a new node.
func (n *Node) replaceable() bool {
	err := n.Err()
	if errors.As(err, new(*RemovedError)) || errors.Is(err, bootstrap.ErrStoreOpens) || errors.Is(err, bootstrap.ErrAhead) || errors.Is(err, bootstrap.ErrRingLost) {
		return true
	}
	return errors.Is(err, store.ErrDamaged) && n.cfg.damage == nil
}

// supervise replaces the node each time it is removed from the ring or its store is damaged.
func (i *Instance) supervise() {
	defer close(i.done)
	for {
		node := i.Node()
		if !i.awaitEnd(node) {
			return
		}
		i.mu.Lock()
		closing := i.closing
		i.mu.Unlock()
		if closing {
			return
		}
		if !node.replaceable() {
			i.end(node.Err())
			return
		}
		reopen := i.reopen
		if errors.Is(node.Err(), bootstrap.ErrRingLost) {
			reopen = i.startOver
		}
		next, err := reopen(node)
		if err != nil {
			i.end(err)
			return
		}
		if !i.replace(next) {
			next.Close()
			return
		}
	}
}

// awaitEnd waits until a node has stopped, or returns false if the member has left the ring. It wakes the callers of Ready
// if the node begins to serve.
func (i *Instance) awaitEnd(node *Node) bool {
	for ready := node.Ready(); ; ready = nil {
		select {
		case <-ready:
			i.mu.Lock()
			close(i.ready)
			i.ready = make(chan struct{})
			i.mu.Unlock()
		case <-node.Done():
			return true
		case <-i.left:
			return false
		}
	}
}

// nextConfig returns the configuration with which the instance was started, and the current HTTP address.
func (i *Instance) nextConfig() Config {
	i.mu.Lock()
	defer i.mu.Unlock()
	cfg := i.cfg
	cfg.HTTPAddr = i.http
	return cfg
}

// startOver opens a node that knows of no ring, in place of one that has given up its ring.
func (i *Instance) startOver(old *Node) (*Node, error) {
	cfg := i.nextConfig()
	cfg.damage = nil
	gossipAddr, meshAddr := old.GossipAddr(), old.MeshAddr()
	err := old.Close()
	if err == nil && cfg.DataDir != "" { // It holds no keys, but it may name the ring.
		err = store.DiscardOn(cfg.env.FS, cfg.DataDir)
	}
	if err != nil {
		return nil, errors.Join(old.Err(), err)
	}
	if i.used.Load() {
		return nil, fmt.Errorf("%w. Restart this program to use a new, empty ring", old.Err())
	}
	return openAt(cfg, gossipAddr, meshAddr)
}

// reopen opens a new node in place of one that is replaceable, and keeps it in the same ring.
func (i *Instance) reopen(old *Node) (*Node, error) {
	cfg := i.nextConfig()
	// The new node must not bootstrap a ring, because one exists and its members are known.
	cfg.Expect, cfg.Seeds = 0, append([]string(nil), cfg.Seeds...)
	for _, g := range old.core.Gossip.Members() {
		if g.ID != old.core.ID && g.Role == string(RoleMember) && len(cfg.Seeds) < maxKnownSeeds {
			cfg.Seeds = append(cfg.Seeds, g.GossipAddr)
		}
	}
	if self := old.core.Gossip.Self(); len(cfg.Seeds) > 0 && !self.Yields {
		cfg.ringID = self.RingID // another ring may have the address of a missing member by now
	}
	gossipAddr, meshAddr := old.GossipAddr(), old.MeshAddr()
	if err := old.Close(); err != nil {
		old.core.Log.Warn("the removed node did not stop cleanly", "error", err)
	}
	cfg.Name = old.bootstrap.SuccessorName()
	var err error
	switch cfg.damage = nil; {
	case errors.Is(old.Err(), store.ErrDamaged):
		cfg.damage = old.Err()
	case cfg.Memory, errors.Is(old.Err(), bootstrap.ErrStoreOpens), errors.Is(old.Err(), bootstrap.ErrAhead):
	case old.cfg.damage != nil:
		old.core.Log.Warn("setting the damaged store aside", "damage", old.cfg.damage)
		err = store.SetAside(cfg.env.FS, cfg.DataDir)
	default:
		err = store.RetireOn(cfg.env.FS, cfg.DataDir)
	}
	if err != nil {
		return nil, err
	}
	return openAt(cfg, gossipAddr, meshAddr)
}

// openAt opens a node, if possible on the ports that its predecessor has bound.
func openAt(cfg Config, gossipAddr, meshAddr string) (*Node, error) {
	fixed := cfg
	fixed.GossipAddr, fixed.MeshAddr = samePort(cfg.GossipAddr, gossipAddr), samePort(cfg.MeshAddr, meshAddr)
	node, err := openOrStandIn(fixed)
	if err != nil && (fixed.GossipAddr != cfg.GossipAddr || fixed.MeshAddr != cfg.MeshAddr) {
		node, err = openOrStandIn(cfg) // another process took the ephemeral port
	}
	return node, err
}

// samePort returns addr, with port 0 replaced by the port that was bound last time.
func samePort(addr, bound string) string {
	host, wanted, err := net.SplitHostPort(addr)
	if err != nil || wanted != "0" {
		return addr
	}
	_, port, err := net.SplitHostPort(bound)
	if err != nil {
		return addr
	}
	return net.JoinHostPort(host, port)
}

// replace makes next the current node. It returns false if the instance was closed in the meantime.
func (i *Instance) replace(next *Node) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.closing {
		return false
	}
	// The settings may have changed while next was opening.
	next.SetRates(i.cfg.SyncRate, i.cfg.RepairRate)
	next.SetIntendedMembers(i.cfg.IntendedMembers)
	if i.http != next.cfg.HTTPAddr {
		_ = next.SetHTTPAddr(i.http) // SetHTTPAddr has returned any error to its caller.
	}
	i.node = next
	close(i.next)
	i.next = make(chan struct{})
	return true
}

func (i *Instance) end(err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.err = err
	close(i.next)
}

// Node returns the current node.
func (i *Instance) Node() *Node {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.node
}

// Ready is closed once the current node serves, or a successor if that node is replaced first.
func (i *Instance) Ready() <-chan struct{} {
	i.mu.Lock()
	defer i.mu.Unlock()
	select {
	case <-i.node.Ready():
		return i.node.Ready()
	default:
		return i.ready
	}
}

// Done is closed when the instance is done. Err then says why.
func (i *Instance) Done() <-chan struct{} { return i.done }

// Err returns the error that ended the instance. It is nil if the instance was closed or has left the ring.
func (i *Instance) Err() error {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.err
}

// Left reports whether the member has left the ring.
func (i *Instance) Left() bool {
	select {
	case <-i.left:
		return true
	default:
		return false
	}
}

// ID returns the ID of the current node.
func (i *Instance) ID() ID { return i.Node().ID() }

// MeshAddr returns the address that the mesh listens on.
func (i *Instance) MeshAddr() string { return i.Node().MeshAddr() }

// GossipAddr returns the address at which other nodes reach this one by gossip.
func (i *Instance) GossipAddr() string { return i.Node().GossipAddr() }

// SetHTTPAddr announces the address of the node's HTTP API to the other nodes.
func (i *Instance) SetHTTPAddr(addr string) error {
	i.mu.Lock()
	i.http = addr
	i.mu.Unlock()
	return i.Node().SetHTTPAddr(addr)
}

// Close stops the node; see [Node.Close]. If the member has left the ring, Close empties its data
// directory, so that it is not mistaken for a member's. A node that starts in that directory can join a
// ring, but does not bootstrap one.
func (i *Instance) Close() error {
	i.mu.Lock()
	first := !i.closing
	i.closing = true
	node := i.node
	i.mu.Unlock()
	if !first {
		return nil
	}
	i.keeper.Close()
	err := node.Close()
	i.wg.Wait()
	if i.Left() && !i.cfg.Memory {
		err = errors.Join(err, store.RetireOn(i.cfg.env.FS, i.cfg.DataDir))
	}
	return err
}

// Leave implements ringadmin.Admin. Afterwards the instance is done.
func (i *Instance) Leave(ctx context.Context) error {
	node := i.Node()
	if err := node.Leave(ctx); err != nil {
		return err
	}
	i.markLeft()
	return nil
}

// Stop prepares the member for Close, which must follow. The member leaves the ring if it is in memory or above
// Config.Floor, together with others that are stopping. Stop waits as long as that handover advances, or until ctx ends.
//
// It returns a backend.NoQuorum error if the stop takes the quorum from members that keep running, or loses data in
// memory. The only member of a ring that was founded alone is expected to lose its data.
func (i *Instance) Stop(ctx context.Context) error {
	node := i.Node()
	left, err := node.membership.Stop(ctx)
	if left {
		i.markLeft()
	}
	if node.cfg.Expect == 1 && node.Health().Members == 1 && !node.membership.Departing() {
		return nil
	}
	return err
}

func (i *Instance) markLeft() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.Left() {
		close(i.left)
	}
}

// withNode calls f with the current node. If f had no effect because that node was removed from the ring,
// withNode calls it again with the replacement.
func withNode[R any](ctx context.Context, i *Instance, f func(*Node) (R, error)) (_ R, err error) {
	defer func() { err = backend.WithContextError(ctx, err) }()
	for {
		i.mu.Lock()
		node, next := i.node, i.next
		i.mu.Unlock()
		res, err := f(node)
		code := backend.CodeOf(err)
		if code != backend.NotReady && code != backend.Closed || !node.replaceable() {
			return res, err
		}
		select {
		case <-next:
		case <-i.done:
		case <-ctx.Done():
			return res, err
		}
		if i.Err() != nil {
			return res, backend.Errorf(code, "", "this node has stopped serving: %w", i.Err())
		}
		if i.Node() == node {
			return res, err
		}
	}
}

// withTermNode is withNode for requests that use the ring's keys. It waits for a ring, fails during a restore, and passes
// f a context that is bound to the current term, so that its operations fail once a restore begins.
func withTermNode[R any](ctx context.Context, i *Instance, f func(context.Context, *Node) (R, error)) (R, error) {
	return withNode(ctx, i, func(n *Node) (none R, _ error) {
		ctx, err := n.core.BindTerm(ctx, "")
		if err != nil {
			return none, err
		}
		res, err := f(ctx, n)
		if !i.used.Load() && (err == nil || backend.CodeOf(err) == backend.Conflict) {
			i.used.Store(true)
		}
		return res, err
	})
}

// withReadyNode is withBoundNode for an operation that guards against restores by itself.
func withReadyNode[R any](ctx context.Context, i *Instance, f func(*Node) (R, error)) (R, error) {
	return withBoundNode(ctx, i, func(_ context.Context, n *Node) (R, error) { return f(n) })
}
