package bootstrap

import (
	"context"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Reconfigurer is the part of membership.Reconfigurer that this package uses.
type Reconfigurer interface {
	Activate(conf *ring.Configuration) error
	ActivateIf(conf *ring.Configuration, check func() error) error
	BeforeActivation(do func() error) error
	FetchConfiguration(from ring.Node) (*ring.Configuration, error)
	Self() ring.Member
}

// Options are the settings of a bootstrapper. chord.Config documents them.
type Options struct {
	PreferStoredName bool

	Seeds    []string
	Expect   int
	Replicas int
	Tokens   int
	// Unattended is set if the ring has a floor; see checkSeedsAnswered.
	Unattended bool

	RestoredDisks string
	// Damage is set for a client that stands in for a member whose store is damaged; see awaitCover.
	Damage error
	// NewRestoredError builds the error for a stale data directory. by names the member that detected it,
	// and boot is the number of this start. It is a function because the error's type belongs to the API of
	// package chord.
	NewRestoredError func(by string, boot uint64, why *restart.StaleError) error
}

// Bootstrapper obtains the first configuration for a starting node.
type Bootstrapper struct {
	core       *core.Core
	membership Reconfigurer
	opts       Options

	self     *Identity
	acceptor *acceptor
	start    *restart.Restart
	// recalledName is the name of the member that a stand-in has found in the ring; see recallName.
	recalledName string

	inMemory memoryMembers
	gaveUp   atomic.Bool // see giveUp
}

// New returns a bootstrapper for the identity that Identify returned.
func New(c *core.Core, membership Reconfigurer, self *Identity) *Bootstrapper {
	start := &restart.Restart{Self: c.ID, Timeouts: restart.DefaultTimeouts}
	if c.Store != nil {
		start.Marks = c.Store.RejoinState().Marks
	}
	return &Bootstrapper{core: c, membership: membership, opts: self.opts, self: self, acceptor: self.acceptor, start: start}
}

// RegisterHandlers registers the bootstrapper's RPC handlers with the mesh.
func (b *Bootstrapper) RegisterHandlers() {
	core.HandleCall(b.core, core.CallPrepareRing, func(_ context.Context, req *PrepareRequest) (*PrepareReply, error) { return b.onPrepareRing(req), nil })
	core.HandleCall(b.core, core.CallAcceptRing, func(_ context.Context, req *AcceptRequest) ([]byte, error) {
		return []byte{}, core.Refused(b.onAcceptRing(req))
	})
	core.HandleCall(b.core, core.CallMissing, func(context.Context, *struct{}) (*MissingReply, error) { return b.onMissing(), nil })
	b.core.Mesh.HandleCall(core.CallIncarnation, func(_ context.Context, from ring.Node, body mesh.Decoder) (any, error) {
		var req IncarnationRequest
		if err := body.Decode(&req); err != nil {
			return nil, err
		}
		return b.onIncarnation(from, &req), nil
	})
}

// Start activates the stored configuration if that is safe at once. Otherwise it starts a goroutine
// that rejoins the ring, or that finds or bootstraps one. Gossip must be running.
func (b *Bootstrapper) Start() error {
	c, self, start := b.core, b.self, b.start
	start.Incarnation = restart.Incarnation{Boot: self.Boot, Started: c.Gossip.Self().Started}
	c.SetInQuorum(!self.Rejoins)
	if self.Rejoins {
		c.Go(func() { b.rejoin(self.Configuration, self.Yields, start) })
	} else {
		if c.Store != nil {
			if err := c.Store.MarkAdmitted(); err != nil {
				return err
			}
		}
		start.MarkRejoined()
		if b.opts.Damage != nil {
			c.Go(b.awaitCover)
		} else if self.Configuration == nil {
			c.Go(b.findRing)
		} else if _, member := self.Configuration.Member(c.ID); !member && !c.Clock.IsSet() {
			c.Go(func() { b.resumeJoin(self.Configuration) })
		} else if err := b.activate(self.Configuration); err != nil {
			return err
		}
	}
	if c.Store != nil {
		c.Store.DeferAbandon(b.dispensable)
		c.Go(func() { b.announceMarks(start) })
	}
	c.Go(b.watchConflict)
	c.Go(b.watchForLoss)
	return nil
}
