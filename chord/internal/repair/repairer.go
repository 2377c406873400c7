package repair

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Driver(key string) *replica.Driver
	Drivers() []*replica.Driver
	Grows(key string, size int) bool
}

// Fencer is the part of fencing.Fencer that this package uses.
type Fencer interface {
	Vouched(c *register.Cell) *register.Cell
	EncodeTable() (all fencing.Table)
	MergeTable(all fencing.Table) error
	SawDead() bool
	SettleDead(ctx context.Context) error
	TakeSawDead() bool
}

// Repairer compares this member's copies with those of the other members and repairs differences.
type Repairer struct {
	core    *core.Core
	replica Replica
	fencing Fencer

	limit           *rate.Limiter // in bytes
	kick            chan struct{}
	received, given atomic.Uint64
	unrepaired      atomic.Pointer[string] // see DamageProblem
	dropped         atomic.Pointer[droppedCells]
	scrubbed        atomic.Uint64  // the epoch in which findAllDamage has last finished
	dropping        chanlock.Mutex // held by dropAllHoles, and guards held
	held            holeKeys

	mu sync.Mutex
	// seen holds the incarnation number of each node that gossip reports alive.
	seen      map[ring.ID]uint64
	epoch     uint64            // the epoch that pairs was built for
	pairs     map[ring.ID]*pair // by partner
	active    *pair             // the comparison in progress, or nil
	fraction  float64           // the fraction of it that is done
	lastRound time.Time         // when the last round of all partners ended
	// sawDead is set if the last round met writes that this member considers dead. settleDue is set if the
	// round before did too, and they are still unconfirmed.
	sawDead, settleDue bool
}

// New returns a repairer that copies at most bytesPerSecond.
func New(c *core.Core, replica Replica, fencing Fencer, bytesPerSecond int) *Repairer {
	return &Repairer{
		core: c, replica: replica, fencing: fencing, limit: core.NewLimiter(bytesPerSecond), kick: make(chan struct{}, 1),
		seen: map[ring.ID]uint64{}, pairs: map[ring.ID]*pair{},
	}
}

// RegisterHandlers registers the repairer's RPC handlers with the mesh.
func (r *Repairer) RegisterHandlers() {
	core.HandleCall(r.core, core.CallPage, r.onPage)
	core.HandleCall(r.core, core.CallCells, r.onCells)
	core.HandleCall(r.core, core.CallDigest, r.onDigest)
	core.HandleCall(r.core, core.CallCompared, func(_ context.Context, req *ComparedRequest) ([]byte, error) { return []byte{}, r.onCompared(req) })
	core.HandleCall(r.core, core.CallWritten, r.onWritten)
	core.HandleCall(r.core, core.CallAdopt, r.onAdopt)
	core.HandleCall(r.core, core.CallFloor, r.onFloor)
	core.HandleCall(r.core, core.CallScrub, r.onScrub)
}

// Start starts anti-entropy and the repair of damage, which run until the node stops.
func (r *Repairer) Start() {
	r.core.Go(r.run)
	if r.core.Store != nil {
		r.core.Go((&refiller{Repairer: r}).run)
	}
}

// SetRate changes how many bytes per second the repairer copies.
func (r *Repairer) SetRate(bytesPerSecond int) { core.SetLimiterRate(r.limit, bytesPerSecond) }
