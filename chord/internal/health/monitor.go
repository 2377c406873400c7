package health

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/bootstrap"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	UpdateLags(st *core.RingState)
}

// Repairer is the part of repair.Repairer that this package uses.
type Repairer interface {
	DamageProblem() string
	Dropped(conf *ring.Configuration) (count int, names string)
	Status() *ringadmin.RepairStatus
}

// Reconfigurer is the part of membership.Reconfigurer that this package uses.
type Reconfigurer interface {
	DelaysReadiness(conf *ring.Configuration, up func(ring.Member) bool) string
	Departing() bool
	Downtime(member ring.ID) time.Duration
	InMemory(member ring.ID) bool
	Leaving() bool
	ReapAfter(conf *ring.Configuration) time.Duration
	RequestProgress(ctx context.Context, conf *ring.Configuration, with []byte) map[ring.ID]*membership.ProgressReply
	UnconfirmedChange() *ringadmin.ZoneChange
	UpgradeBlockers(conf *ring.Configuration) string
	WaitingFor() string
}

// Bootstrapper is the part of bootstrap.Bootstrapper that this package uses.
type Bootstrapper interface {
	MemoryMembers(conf *ring.Configuration) map[ring.ID]bootstrap.MemoryMember
	SyncClock(conf *ring.Configuration) (skews map[ring.ID]bootstrap.Skew, quorum bool)
}

// Fencer is the part of fencing.Fencer that this package uses.
type Fencer interface {
	LockCount() int
}

// Options are the settings of a monitor. chord.Config documents them.
type Options struct {
	Version         string
	RingName        string
	HTTPAddr        string
	IntendedMembers int
}

// Monitor checks the health of the node and the ring, and reports it to operators.
type Monitor struct {
	core       *core.Core
	replica    Replica
	repair     Repairer
	membership Reconfigurer
	bootstrap  Bootstrapper
	fencing    Fencer
	opts       Options

	httpAddr atomic.Pointer[string] // the current value of opts.HTTPAddr
	// wasReady is set once the node has been ready. A later failure of another member must not make all of them unready.
	wasReady   atomic.Bool
	clocks     clockSkews
	shrinkage  shrinkage
	siblings   siblings
	slow       streaks[ring.ID]
	meshOnly   streaks[ring.ID]
	gossipOnly streaks[string]
}

// New returns a monitor that has not started.
func New(c *core.Core, replica Replica, repair Repairer, membership Reconfigurer, bootstrap Bootstrapper, fencing Fencer, opts Options) *Monitor {
	mon := &Monitor{core: c, replica: replica, repair: repair, membership: membership, bootstrap: bootstrap, fencing: fencing, opts: opts}
	mon.httpAddr.Store(&opts.HTTPAddr)
	mon.SetIntendedMembers(opts.IntendedMembers)
	return mon
}

// RegisterHandlers registers the monitor's RPC handlers with the mesh.
func (mon *Monitor) RegisterHandlers() {
	core.HandleCall(mon.core, core.CallInspect, func(ctx context.Context, key *string) (*InspectReply, error) { return mon.onInspect(ctx, *key) })
	core.HandleCall(mon.core, core.CallStatus, mon.onStatus)
}

// Start starts the periodic health checks, which run until the node stops.
func (mon *Monitor) Start() {
	mon.core.Go(mon.healthLoop)
	mon.core.Go(mon.clockLoop)
}

// SetHTTPAddr advertises the address of this node's HTTP API through gossip.
func (mon *Monitor) SetHTTPAddr(addr string) error {
	mon.httpAddr.Store(&addr)
	return mon.core.Gossip.SetHTTPAddr(addr)
}

// currentHTTPAddr returns the address of the node's HTTP API.
func (mon *Monitor) currentHTTPAddr() string { return *mon.httpAddr.Load() }
