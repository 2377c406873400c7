package snapshot

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	Coordinator() *txn.Coordinator
	Drivers() []*replica.Driver
	MedianLag() time.Duration
	Read(ctx context.Context, key string, stale bool) (register.Result, error)
	Registers(ctx context.Context) replica.Registers
	SuspendVotes(ctx context.Context, epoch uint64) (resume func(), err error)
}

// Lister is the part of list.Lister that this package uses.
type Lister interface {
	OnChanges(ctx context.Context, req *listing.ChangesRequest) (*listing.ChangesReply, error)
	OnScan(ctx context.Context, req *listing.ScanRequest) (*listing.ScanReply, error)
	OpenRing(ctx context.Context, prefix string) listing.RingFunc
	PauseCooldown(ctx context.Context, prefix string) time.Duration
	PauseWriters(ctx context.Context, epoch uint64, prefix string) (resume func())
}

// Fencer is the part of fencing.Fencer that this package uses.
type Fencer interface {
	RingWithIdleTimeout(ctx context.Context, limit time.Duration) (fencing.Ring, context.CancelFunc)
}

// Reconfigurer is the part of membership.Reconfigurer that this package uses.
type Reconfigurer interface {
	AwaitConfigPropagation(ctx context.Context)
	ProposeRestore(cur *ring.Configuration, name string) error
}

// Monitor is the part of health.Monitor that this package uses.
type Monitor interface {
	Disks(ctx context.Context) (map[string]*ringadmin.Status, error)
}

// Snapshotter reads the ring at a consistent cut, and restores snapshots.
type Snapshotter struct {
	core       *core.Core
	replica    Replica
	list       Lister
	fencing    Fencer
	membership Reconfigurer
	health     Monitor

	views views
}

// New returns a snapshotter. Its goroutines last only as long as a caller's operation.
func New(c *core.Core, replica Replica, list Lister, fencing Fencer, membership Reconfigurer, health Monitor) *Snapshotter {
	return &Snapshotter{core: c, replica: replica, list: list, fencing: fencing, membership: membership, health: health}
}

// RegisterHandlers registers the snapshotter's RPC handlers with the mesh.
func (s *Snapshotter) RegisterHandlers() {
	core.HandleCall(s.core, core.CallPause, func(ctx context.Context, req *PauseRequest) ([]byte, error) {
		return []byte{}, s.onPause(ctx, req)
	})
	core.HandleCall(s.core, core.CallResume, func(_ context.Context, req *ResumeRequest) (*ResumeReply, error) { return s.onResume(req), nil })
	core.HandleCall(s.core, core.CallView, s.onView)
}
