package gossip

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	metrics "github.com/armon/go-metrics"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

// Gossip is one node's gossip endpoint. It is safe for concurrent use.
type Gossip struct {
	log       hclog.Logger
	labels    []metrics.Label
	profile   profile
	interval  time.Duration // between rejoin rounds
	seeds     []string
	list      atomic.Pointer[list] // replaced when the advertised address changes
	transport *transport
	sender    memberlist.NodeAwareTransport // transport, as wrapped for memberlist
	bind      net.IP                        // the address on which the node listens
	events    *eventQueue
	busy      func() bool
	silence   func(ring.Node) (time.Duration, bool)
	intents   memberlist.TransmitLimitedQueue
	limits    logLimiter
	liveCount atomic.Int64 // number of other live nodes, for intents
	isolated  atomic.Bool  // the node has warned that it is on loopback
	dirty     chan struct{}
	rejoinNow chan struct{}
	// conflicts has capacity for the only conflict that is ever sent.
	conflicts chan error

	ctx        context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	seedsTried chan struct{}  // closed when the first rejoin round has ended
	keysDiffer atomic.Bool    // see KeysDiffer
	closeMu    chanlock.Mutex // held by Leave, Close and move

	mu        sync.Mutex // acquired under memberlist's lock, never the reverse
	self      Node
	listName  string   // self.listName()
	advertise hostPort // self.GossipAddr
	table     *table
	rivals    map[string]*rival // by listName and address; at most maxRivals
	// foreign holds the most recently seen node of each other ring, for up to maxForeignRings rings.
	foreign map[ring.RingID]ForeignNode
	// unanswered maps each seed to those of its addresses that UnansweredSeeds reports.
	unanswered map[string][]UnansweredSeed
	// seedAddrs maps each seed to the address that it last resolved to.
	seedAddrs map[string]string
	// seedNodes maps each seed that is a host name to all of its addresses that have this node's IP version.
	seedNodes   map[string][]string
	discovery   discovery
	conflict    *ConflictError
	guessed     bool // advertise does not come from DNS yet; see firstAddress
	leaving     bool
	ringChanged bool // the ring has changed and the other nodes have yet to be notified
}

// New starts listening and gossiping. It returns before any other node has been contacted, and joins
// Config.Seeds in the background. An error names the invalid field or the address that is in use.
func New(c Config) (*Gossip, error) {
	return open(c, func(w *transport) memberlist.NodeAwareTransport { return w })
}

// open is like New, but lets the caller wrap the transport.
func open(c Config, over func(*transport) memberlist.NodeAwareTransport) (*Gossip, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	if c.lookupIP == nil {
		c.lookupIP = lookupIP
	}
	bind, err := resolve("gossip bind", c.BindAddr)
	if err != nil {
		return nil, err
	}
	p, err := newProfile(c.Profile, bind.ip.IsLoopback())
	if err != nil {
		return nil, err
	}
	c.Env = c.Env.WithDefaults()
	now := c.Env.Wall()
	g := &Gossip{
		log:        c.Logger,
		labels:     slices.Clip(slices.Clone(c.MetricLabels)), // go-metrics appends to it from several goroutines
		profile:    p,
		interval:   c.RejoinInterval,
		bind:       bind.ip,
		seeds:      slices.Clone(c.Seeds),
		dirty:      make(chan struct{}, 1),
		conflicts:  make(chan error, 1),
		seedsTried: make(chan struct{}),
		rivals:     map[string]*rival{},
		foreign:    map[ring.RingID]ForeignNode{},
		seedAddrs:  map[string]string{},
		seedNodes:  map[string][]string{},
		unanswered: map[string][]UnansweredSeed{},
		rejoinNow:  make(chan struct{}, 1),
		discovery:  discovery{formerMember: c.FormerMember, calls: map[string]int{}, refusals: map[ring.RingID]Refusal{}},
		busy:       c.Busy,
		silence:    c.Silence,
		table:      newTable(),
		self: Node{
			ID: c.ID, Name: c.Name, Role: c.Role, State: Alive,
			MeshAddr: c.MeshAddr, HTTPAddr: c.HTTPAddr, Version: c.Version, Level: c.Level, Zone: c.Zone,
			RingID: c.RingID, Epoch: c.Epoch, Expect: c.Expect, scope: newScope(c.RingName, c.Datacenter),
			Boot: c.Boot, Started: uint64(now.UnixMilli()), Returning: c.Returning, Memory: c.Memory, Attended: c.Attended, Yields: c.Yields,
		},
	}
	if g.log == nil {
		g.log = hclog.NewNullLogger()
	}
	if g.interval == 0 {
		g.interval = p.rejoin
	}
	if g.self.Boot == 0 {
		g.self.Boot = uint64(now.UnixNano())
	}
	if _, err := encodeMeta(&g.self); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	g.listName = g.self.listName()
	g.events = newEvents(c.Events, g.labels)
	g.intents.RetransmitMult = p.list.RetransmitMult
	g.intents.NumNodes = func() int { return int(g.liveCount.Load()) + 1 }

	advertise := bind
	if c.AdvertiseAddr != "" {
		if advertise, err = g.firstAddress(&c); err != nil {
			return nil, err
		}
	} else if bind.ip.IsUnspecified() {
		return nil, fmt.Errorf("gossip bind address %s is every interface; set the advertise address to the one that other nodes should use", c.BindAddr)
	}
	adapter := newLogAdapter(g.log.Named("memberlist"))
	adapter.distant = func() bool { return g.transport.distances.anyBeyond(p.list.ProbeTimeout) }
	adapter.isolated = g.isolated.Load
	l := log.New(adapter, "", 0)
	if g.transport, err = listen(c.Env.Network, bind, c.Keys, l, g.labels); err != nil {
		return nil, err
	}
	g.transport.onResponse = g.onResponse
	bind.port = g.transport.GetAutoBindPort()
	if advertise.port == 0 {
		advertise.port = bind.port
	}
	g.advertise, g.self.GossipAddr = advertise, advertise.String()

	m := p.list
	g.sender = over(g.transport)
	m.BindAddr, m.BindPort = bind.ip.String(), bind.port
	if len(c.Keys) > 0 {
		m.SecretKey = c.Keys[0]
		if m.Keyring, err = memberlist.NewKeyring(c.Keys, m.SecretKey); err != nil {
			return nil, err
		}
	}
	m.Logger = l
	setLabels(&m.MetricLabels, g.labels)
	h := delegate{g}
	m.Delegate, m.Alive, m.Merge, m.Conflict, m.Ping = h, h, h, h, h
	m.DisableTcpPingsForNode = g.transport.isBlocked
	if err := g.startList(g.listName, advertise); err != nil {
		g.transport.drain()
		return nil, errors.Join(fmt.Errorf("gossip on %s: %w", bind, err), g.transport.Shutdown())
	}
	tick.Align() // memberlist has just started its tickers
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.wg.Go(func() { g.events.run(g.ctx) })
	g.wg.Go(g.probeLoop)
	g.wg.Go(g.rejoinLoop)
	g.wg.Go(g.announceLoop)
	if host, _, err := splitAddr(c.AdvertiseAddr); err == nil && net.ParseIP(host) == nil {
		g.wg.Go(func() { g.followLoop(host, c.lookupIP) })
	}
	return g, nil
}

// Self returns this node as it is announced to others.
func (g *Gossip) Self() Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.self
}

// Members returns this node and all others, including those that recently died or left, sorted by name.
// Each ID appears once, with its latest incarnation.
func (g *Gossip) Members() []Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.list(&g.self)
}

// GoneFor returns how long a node has been dead or has left, or 0 if it is live or unknown.
func (g *Gossip) GoneFor(id ring.ID) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if e, ok := g.table.nodes[id]; ok && e.State.gone() {
		return time.Since(e.changed)
	}
	return 0
}

// Returning returns the restarted nodes that Members does not list yet, because their previous incarnation
// has stopped responding but has not been declared dead.
func (g *Gossip) Returning() []Node {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.table.returning()
}

// Conflict returns a channel that receives at most one error, a *ConflictError. It means that another live
// node has this node's name or identity and takes precedence. The process should then exit with that error.
func (g *Gossip) Conflict() <-chan error { return g.conflicts }

// SetRing sets this node's ring and the epoch of its configuration. From then on, nodes of any other ring
// are refused. In the background, the other nodes are notified, and already admitted nodes of another ring
// are dropped with a Left event. An empty id is ignored, because a node never forgets its ring.
func (g *Gossip) SetRing(id ring.RingID, epoch uint64) error {
	if id == "" {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.self
	n.RingID, n.Epoch = id, epoch
	if err := checkMeta(&n); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	switch {
	case g.self.RingID == id && g.self.Epoch == epoch:
		return nil
	case g.self.RingID != "" && g.self.RingID != id:
		g.log.Warn("switching to another ring", "from", g.self.RingID, "to", id)
	}
	g.setRingLocked(id, epoch)
	return nil
}

// SeedsTried returns a channel that is closed once each seed, up to a limit, has been contacted once. By then,
// any node with this node's ID or name that the responding seeds know of is recorded as a rival; see
// CheckConflicts.
func (g *Gossip) SeedsTried() <-chan struct{} { return g.seedsTried }

// MarkAdmitted clears Node.Returning, so that other incarnations of this ID must yield from now on. It also
// clears Node.Yields, so that the node stays in its ring.
func (g *Gossip) MarkAdmitted() error {
	return g.updateSelf(func(n *Node) { n.Returning, n.Yields = false, false })
}

// SetFull announces whether this node's disk is full.
func (g *Gossip) SetFull(full bool) error {
	return g.updateSelf(func(n *Node) { n.Full = full })
}

// SetMeshAddr announces the host:port of this node's mesh.
func (g *Gossip) SetMeshAddr(addr string) error {
	return g.updateSelf(func(n *Node) { n.MeshAddr = addr })
}

// SetHTTPAddr announces the host:port of this node's HTTP API.
func (g *Gossip) SetHTTPAddr(addr string) error {
	return g.updateSelf(func(n *Node) { n.HTTPAddr = addr })
}

func (g *Gossip) updateSelf(f func(*Node)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := g.self
	f(&n)
	if err := checkMeta(&n); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	g.self = n
	g.announce()
	return nil
}

// announce wakes announceLoop. It does not block.
func (g *Gossip) announce() {
	select {
	case g.dirty <- struct{}{}:
	default:
	}
}

// announceLoop queues this node's metadata for broadcast whenever it changes.
func (g *Gossip) announceLoop() {
	for {
		select {
		case <-g.dirty:
		case <-g.ctx.Done():
			return
		}
		// UpdateNode queues the broadcast before it starts to wait, so a timeout here is not a failure.
		_ = g.list.Load().UpdateNode(time.Millisecond)
		g.announceRingChange()
	}
}

// Join contacts the given host:port addresses once, in addition to the background attempts, and returns how
// many responded and admitted this node. The error is nil if at least one did. It is a *ConflictError if
// the name is taken, and wraps ErrRefused if the other side belongs to another ring.
func (g *Gossip) Join(seeds []string) (int, error) {
	c := Config{Seeds: seeds}
	if err := c.check(); err != nil {
		return 0, fmt.Errorf("gossip: %w", err)
	}
	if g.ctx.Err() != nil {
		return 0, errClosed
	}
	n, err := g.joinAll(seeds, seeds)
	if conflict := g.CheckConflicts(); conflict != nil {
		return n, conflict
	}
	if err != nil {
		return n, fmt.Errorf("gossip: %w", explain(err))
	}
	return n, nil
}

var errKeysDiffer = errors.New("the gossip keys differ")

// KeysDiffer reports whether this node was alone in its last attempt to reach others, and one of them had another key.
func (g *Gossip) KeysDiffer() bool { return g.keysDiffer.Load() }

// refusedError wraps a memberlist error that contains ErrRefused only as text.
type refusedError struct{ error }

func (refusedError) Is(target error) bool { return target == ErrRefused }

// explain adds advice to a memberlist error. It also restores ErrRefused for errors.Is, because memberlist
// flattens causes into text.
func explain(err error) error {
	s := err.Error()
	if strings.Contains(s, ErrRefused.Error()) {
		return refusedError{err}
	}
	for _, text := range []string{
		"no installed keys could decrypt the message",
		"encryption is configured but remote state is not encrypted",
		"remote state is encrypted and encryption is not configured",
	} {
		if strings.Contains(s, text) {
			return fmt.Errorf("%w; configure the same secret or gossip key on all nodes: %w", errKeysDiffer, err)
		}
	}
	return err
}

// Leave announces that this node is leaving for good, so that the others do not treat it as failed. It
// waits until the announcement has been sent or the timeout expires. Call Close afterwards.
func (g *Gossip) Leave(timeout time.Duration) error {
	g.closeMu.Lock() // memberlist panics if Leave follows Shutdown
	defer g.closeMu.Unlock()
	if g.ctx.Err() != nil {
		return errClosed
	}
	g.mu.Lock()
	again := g.leaving
	g.leaving = true
	me := intent{g.self.ID, g.self.Boot}
	others := g.table.list()
	g.mu.Unlock()
	if again {
		return nil
	}
	g.intents.QueueBroadcast(newIntentBroadcast(me))
	g.sendAll(others, encodeIntents(me)) // only speeds up delivery
	err := g.list.Load().Leave(timeout)
	g.mu.Lock()
	g.self.State = Left
	g.mu.Unlock()
	if err != nil {
		return fmt.Errorf("gossip: leave: %w", err)
	}
	return nil
}

// Close stops gossip immediately. Unless Leave was called first, the other nodes see a crash. Close waits
// for this package's goroutines and for all connections. It only signals memberlist's own goroutines to
// stop; the last of them, a running probe, exits within a few probe intervals.
func (g *Gossip) Close() error {
	g.closeMu.Lock()
	defer g.closeMu.Unlock()
	if g.ctx.Err() != nil {
		return nil
	}
	g.cancel()
	// Shut down before waiting, because a running join ends only when its connection closes.
	err := g.list.Load().Shutdown()
	g.wg.Wait()
	g.transport.wait()
	return err
}
