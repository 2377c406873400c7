package chord

import (
	"cmp"
	"errors"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/gc"
	"github.com/chord-plugin/chord-plugin/chord/internal/health"
	"github.com/chord-plugin/chord-plugin/chord/internal/kv"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/internal/snapshot"
	"github.com/chord-plugin/chord-plugin/chord/internal/standbyread"
	"github.com/chord-plugin/chord-plugin/chord/internal/watch"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Node is one node of the ring, and the backend.Backend that it serves. It only wires the components
// together and forwards calls to them; the package comment says what each one does.
type Node struct {
	cfg Config

	core       *core.Core
	replica    *replica.Replica
	list       *list.Lister
	fencing    *fencing.Fencer
	repair     *repair.Repairer
	kv         *kv.Service
	feed       *feed.Feed
	watch      *watch.Watcher
	gc         *gc.Collector
	membership *membership.Reconfigurer
	bootstrap  *bootstrap.Bootstrapper
	health     *health.Monitor
	snapshot   *snapshot.Snapshotter
	relay      *standbyread.Relay
}

// Open starts a node. It returns once the node listens and gossips. The node serves once it has a
// ring; see Ready.
func Open(cfg Config) (_ *Node, err error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	role, expect := cfg.Role, cfg.Expect
	if cfg.damage != nil {
		role, expect = RoleClient, 0
	}
	n := &Node{cfg: cfg, core: core.New(core.Config{
		Name: cfg.Name, Role: mesh.Role(role), Zone: cfg.Zone, DataDir: cfg.DataDir, Memory: cfg.Memory,
		BaseLevel: cfg.baseLevel, Level: cfg.level, HeldLevel: cfg.MaxRingLevel, MaxClockDrift: cfg.MaxClockDrift, Env: cfg.env, MeasureDisk: cfg.measureDisk,
		Limits: backend.Limits{MaxKeySize: backend.DefaultMaxKeySize, MaxValueSize: cfg.MaxValueSize},
		Log:    cfg.Logger, Metrics: cfg.Metrics,
		NewRemovedError: func(reason string) error { return &RemovedError{Reason: reason} },
	})}
	n.replica, err = replica.New(n.core, replica.Options{Txns: cfg.txns, Drop: cfg.dropMessage, DropVote: cfg.dropVote})
	if err != nil {
		return nil, err
	}
	n.core.SetHooks(core.Hooks{OnReachable: n.replica.SetReachable, OnFail: n.replica.Close})
	defer func() {
		n.core.MarkOpened()
		if err != nil {
			n.Close()
		}
	}()

	self, err := bootstrap.Identify(n.core, bootstrap.Options{
		Seeds: cfg.Seeds, Expect: expect, Replicas: cfg.Replicas, Tokens: cfg.Tokens, RestoredDisks: cfg.RestoredDisks, Damage: cfg.damage,
		PreferStoredName: cfg.PreferStoredName, Unattended: cfg.Floor > 0,
		NewRestoredError: func(by string, boot uint64, why *restart.StaleError) error {
			return &RestoredError{Dir: cfg.DataDir, By: by, Seen: why.Seen, Have: boot, Less: why.LowerMarks}
		},
	})
	if err != nil {
		return nil, err
	}
	n.cfg.Name = n.core.Name
	n.wire(self)
	if err := n.listen(self); err != nil {
		return nil, err
	}
	if err := n.start(); err != nil {
		return nil, err
	}
	return n, nil
}

// wire creates the components that need the node's ID and store, from the bottom up.
func (n *Node) wire(self *bootstrap.Identity) {
	c, cfg := n.core, &n.cfg
	n.list = list.New(c, n.replica)
	n.fencing = fencing.New(c, n.replica, n.list)
	n.repair = repair.New(c, n.replica, n.fencing, cfg.RepairRate)
	n.kv = kv.New(c, n.replica, n.list, n.fencing, n.repair, kv.Options{ExpiryClock: cfg.expiryClock, MaxSessions: cfg.maxSessions})
	n.feed = feed.New(c, n.replica, n.list)
	n.watch = watch.New(c, n.replica, n.list, n.feed)
	n.gc = gc.New(c, n.replica, n.repair, gc.Options{TombstoneAge: cfg.tombstoneAge, Rate: cfg.RepairRate})
	n.membership = membership.New(c, n.replica, n.fencing, n.repair, n.watch, membership.Options{
		Tokens: cfg.Tokens, ReapAfter: cfg.ReapAfter, Floor: cfg.Floor, SyncRate: cfg.SyncRate,
	})
	n.bootstrap = bootstrap.New(c, n.membership, self)
	n.health = health.New(c, n.replica, n.repair, n.membership, n.bootstrap, n.fencing, health.Options{
		Version: cfg.Version, HTTPAddr: cfg.HTTPAddr, IntendedMembers: cfg.IntendedMembers,
		RingName: cfg.RingName,
	})
	n.snapshot = snapshot.New(c, n.replica, n.list, n.fencing, n.membership, n.health)
	n.relay = standbyread.New(c, cfg.standbyAnswer)
	n.replica.SetHooks(replica.Hooks{OnReady: n.fencing.OnReady, OnBehind: n.membership.OnBehind, Scan: n.list.ScanRange})
}

// listen creates the mesh, registers the RPC handlers and starts gossip. The mesh starts last: from then
// on other nodes may give this one a ring, which it announces by gossip. A member that rejoins starts
// its mesh later, in bootstrap.
func (n *Node) listen(self *bootstrap.Identity) (err error) {
	c, cfg := n.core, &n.cfg
	var ringID ring.RingID
	var epoch uint64
	var level int
	if conf := self.Configuration; conf != nil {
		ringID, epoch, level = conf.RingID, conf.Epoch, conf.Level
	}
	c.Mesh, err = mesh.New(mesh.Config{
		ID: c.ID, Name: cfg.Name, Role: c.Role, Start: self.Boot, Returning: self.Rejoins,
		RingID: ringID, Epoch: epoch, BaseLevel: cfg.baseLevel, Level: cfg.level, RingLevel: level,
		BindAddr: cfg.MeshAddr, AdvertiseAddr: cfg.MeshAdvertise, MaxOutgoing: cfg.MaxOutgoing,
		TLS: cfg.TLS, RenewTLS: cfg.RenewTLS, Vouches: cfg.Vouches, Trusts: cfg.Trusts,
		Env: cfg.env, Logger: c.Log.Named("mesh"), Metrics: cfg.Metrics,
		OnPeer: c.Peers.OnConnection, Resting: c.NewIdleProbe(), Later: c.Peers.LaterIncarnation, Outdated: c.Peers.IsOutdated,
		Zone: cfg.Zone, ZoneOf: c.Peers.ZoneOf, Seen: c.Peers.SeenMarks, CheckSeen: n.bootstrap.CheckSeen,
		OnRing: n.membership.OnPeerRing, OnOutlived: func(why *mesh.RefusedError) { c.Fail(why) },
	})
	if err != nil {
		return err
	}
	c.Peers.RegisterHandlers()
	n.replica.RegisterHandlers()
	n.list.RegisterHandlers()
	n.fencing.RegisterHandlers()
	n.repair.RegisterHandlers()
	n.kv.RegisterHandlers()
	n.feed.RegisterHandlers()
	n.watch.RegisterHandlers()
	n.gc.RegisterHandlers()
	n.membership.RegisterHandlers()
	n.bootstrap.RegisterHandlers()
	n.snapshot.RegisterHandlers()
	n.health.RegisterHandlers()
	n.relay.RegisterHandlers()
	c.Mesh.Repeatable(core.RepeatableCalls...)

	c.Gossip, err = gossip.New(gossip.Config{
		Name: cfg.Name, ID: c.ID, Role: string(c.Role), Boot: self.Boot, Returning: self.Rejoins, Yields: self.Yields,
		Attended: cfg.Floor == 0 && c.Store != nil, Memory: cfg.Memory && !cfg.actDurable, RingID: cmp.Or(ringID, cfg.ringID), Epoch: epoch, Level: cfg.level, Expect: self.Expect(),
		BindAddr: cfg.GossipAddr, AdvertiseAddr: cfg.GossipAdvertise, Seeds: cfg.Seeds, Keys: cfg.GossipKeys,
		RingName: cfg.RingName, Datacenter: cfg.Datacenter, FormerMember: self.FormerMember(),
		MeshAddr: c.Mesh.Advertised(), HTTPAddr: cfg.HTTPAddr, Version: cfg.Version, Zone: cfg.Zone,
		Env: cfg.env, Logger: c.Log.Named("gossip"), Profile: cfg.GossipProfile,
		Busy: c.Activity.NewProbe(), Silence: c.Peers.Silence, Events: n.onGossip,
	})
	if err != nil || self.Rejoins {
		return err
	}
	return c.Mesh.Start()
}

// onGossip passes gossip's reports about other nodes to the components.
func (n *Node) onGossip(g gossip.Node) {
	n.core.Peers.OnGossip(g)
	n.membership.OnGossip(g)
	n.repair.OnGossip(g)
	if n.cfg.MembersChanged != nil {
		n.cfg.MembersChanged()
	}
}

// start starts the components' goroutines.
func (n *Node) start() error {
	if err := n.bootstrap.Start(); err != nil {
		return err
	}
	n.core.Peers.Start()
	n.membership.Start()
	n.gc.Start()
	n.kv.Start()
	n.repair.Start()
	n.feed.Start()
	n.watch.Start()
	n.fencing.Start()
	n.health.Start()
	return nil
}

// Close stops the node. A member keeps its place in the ring and its data.
func (n *Node) Close() error {
	c := n.core
	first, failed := c.BeginClose()
	if !first {
		return nil
	}
	var errs []error // Open may have failed at any step, so each part may be missing
	if c.Gossip != nil {
		if failed == nil && (c.Store == nil || n.membership.Leaving()) {
			// A client, or a member that has left the ring, is gone for good. Any other member
			// will be back under its name.
			c.Gossip.Leave(time.Second)
		}
		errs = append(errs, c.Gossip.Close())
	}
	if c.Mesh != nil {
		errs = append(errs, c.Mesh.Close())
	}
	c.Wait() // bootstrap may just have opened the shards
	n.replica.Close()
	if n.snapshot != nil {
		n.snapshot.Close()
	}
	if c.Store != nil {
		if err := c.Store.Close(); failed == nil {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// Ready is closed once the node has a ring and serves.
func (n *Node) Ready() <-chan struct{} { return n.core.Ready() }

// Done is closed when the node has failed or was closed. Err then says why.
func (n *Node) Done() <-chan struct{} { return n.core.Done() }

// Err returns the error that the node failed with, or nil.
func (n *Node) Err() error { return n.core.Err() }

// ID returns the node's ID.
func (n *Node) ID() ID { return n.core.ID }

// MeshAddr returns the address that the mesh listens on.
func (n *Node) MeshAddr() string { return n.core.Mesh.Addr() }

// GossipAddr returns the address at which other nodes reach this one by gossip.
func (n *Node) GossipAddr() string { return n.core.Gossip.Self().GossipAddr }
