package membership

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/transfer"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	Grows(key string, size int) bool
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Driver(key string) *replica.Driver
	Drivers() []*replica.Driver
	OpenShards(placement *ring.Placement, fences []register.FenceEntry) error
	Read(ctx context.Context, key string, stale bool) (register.Result, error)
	ReconfigureVotes(conf *ring.Configuration)
	RunOnShard(ctx context.Context, key string, start func(shard *register.Shard, now register.Now, token uint64)) (register.Result, error)
	Write(ctx context.Context, key string, c register.Change) (register.Result, error)
}

// Fencer is the part of fencing.Fencer that this package uses.
type Fencer interface {
	Vouched(c *register.Cell) *register.Cell
	EncodeTable() (all fencing.Table)
	Entries() []register.FenceEntry
	MergeTable(all fencing.Table) error
	RevertDead(ctx context.Context, known fencing.Table) error
	SettleDead(ctx context.Context) error
}

// Repairer is the part of repair.Repairer that this package uses.
type Repairer interface {
	AdoptCells(ctx context.Context, st *core.RingState, cells []transfer.Offer) ([]register.Outcome, error)
	RaiseFloors(ctx context.Context, bound uint64) error
	FetchCells(ctx context.Context, epoch uint64, from ring.Node, keys []string, much bool) (*repair.CellsReply, error)
	DropDamage(ctx context.Context, conf *ring.Configuration) error
	Unreadable(ctx context.Context) (count int, names string, err error)
}

// Watcher is the part of watch.Watcher that this package uses.
type Watcher interface {
	Wake()
}

// Options are the settings of a reconfigurer. chord.Config documents them.
type Options struct {
	Tokens    int
	ReapAfter time.Duration
	Floor     int
	SyncRate  int
}

// Reconfigurer drives ring changes on one node. Package chord/internal/protocol/reconfig makes the decisions, and
// the Reconfigurer carries them out.
type Reconfigurer struct {
	core    *core.Core
	replica Replica
	fencing Fencer
	repair  Repairer
	watch   Watcher
	opts    Options

	kick          chan struct{}
	driver        *reconfig.Driver
	epochFollower *epochFollower
	syncRate      atomic.Int64 // the current value of opts.SyncRate
	sawACLs       atomic.Bool  // see OnACLsEnabled
	// stoppingSince is when Stop was called, or nil.
	stoppingSince atomic.Pointer[time.Time]

	// informed holds the members that know of this node's departure. Only finishDeparture uses it.
	informed map[ring.ID]bool

	// polled is the result of the last pollUnconfirmed. It is nil on a member.
	polled atomic.Pointer[unconfirmedPoll]

	// activating is held while the node activates its first configuration or enters a later one.
	activating chanlock.Mutex
	// activatedAt is the uptime at the first configuration. It is set before that is published.
	activatedAt time.Duration

	mu              sync.Mutex
	copier          *keyCopier // for the current joint configuration
	lastJoinRequest time.Time  // when this node last asked to join
	waitReason      string     // what the current change is waiting for
	catchUpError    string     // why this node could not catch up with the others
}

// New returns a reconfigurer that has not started. The core must already have its ID.
func New(c *core.Core, replica Replica, fencing Fencer, repair Repairer, watch Watcher, opts Options) *Reconfigurer {
	r := &Reconfigurer{core: c, replica: replica, fencing: fencing, repair: repair, watch: watch, opts: opts, kick: make(chan struct{}, 1), informed: map[ring.ID]bool{}}
	full := func(member ring.ID) bool { return c.Peers.Full(member.Node()) }
	attended := func(member ring.ID) bool { return r.gossipAbout(member).Attended }
	r.driver = reconfig.New(reconfig.Config{
		Self: c.ID, BaseLevel: c.BaseLevel, Level: c.Level, ReapAfter: opts.ReapAfter, Floor: opts.Floor,
		Attended: attended, Impaired: c.Peers.Impaired, Full: full, Gone: c.Peers.Gone, Timeouts: reconfig.DefaultTimeouts, Log: c.Log,
	})
	r.epochFollower = newEpochFollower(r)
	r.SetSyncRate(opts.SyncRate)
	return r
}

// RegisterHandlers registers the reconfigurer's RPC handlers with the mesh.
func (r *Reconfigurer) RegisterHandlers() {
	r.core.Mesh.HandleCall(core.CallConfiguration, func(_ context.Context, _ ring.Node, body mesh.Decoder) (any, error) { return r.onConfiguration(body) })
	core.HandleCall(r.core, core.CallChain, func(_ context.Context, req *ChainRequest) (*ChainReply, error) { return r.onChain(req) })
	core.HandleCall(r.core, core.CallProgress, func(_ context.Context, with *[]byte) (*ProgressReply, error) { return r.onProgress(*with) })
	core.HandleCall(r.core, core.CallChangeRing, func(_ context.Context, req *ChangeRequest) ([]byte, error) {
		if err := r.onChangeRing(req); err != nil {
			return []byte{}, core.Refused(err)
		}
		return []byte(r.whyJoinWaits(req)), nil
	})
	r.core.Mesh.HandleCall(core.CallImpose, func(ctx context.Context, from ring.Node, body mesh.Decoder) (any, error) {
		var req ImposeRequest
		if err := body.Decode(&req); err != nil {
			return nil, err
		}
		if _, err := r.core.RequireRing(); err != nil {
			return nil, err
		}
		return []byte{}, core.Refused(r.onImpose(ctx, from, &req))
	})
}

// Start starts the goroutines that drive ring changes and follow those of other nodes, until the node stops.
func (r *Reconfigurer) Start() {
	r.core.Go(r.run)
	r.core.Go(r.epochFollower.run)
}

// SetSyncRate changes how many bytes per second this member copies during a ring change.
func (r *Reconfigurer) SetSyncRate(bytesPerSecond int) { r.syncRate.Store(int64(bytesPerSecond)) }

// Leaving reports whether this member was asked to leave the ring, or is stopping and has no place in it.
func (r *Reconfigurer) Leaving() bool {
	st := r.core.State()
	return r.driver.Leaving() || r.driver.Stopping() && (st == nil || !st.Member)
}

// Self returns this node's entry for a ring configuration.
func (r *Reconfigurer) Self() ring.Member {
	tokens := r.opts.Tokens
	if tokens == 0 {
		tokens = ring.DefaultTokens
	}
	return ring.Member{ID: r.core.ID, Name: r.core.Name, Addr: r.core.Mesh.Advertised(), Tokens: tokens, Zone: r.core.Zone}
}

// Downtime returns how long this node has seen a member down, or 0.
func (r *Reconfigurer) Downtime(member ring.ID) time.Duration { return r.driver.Down.Downtime(member) }

// ReapAfter returns how long a member of conf with a disk may be down before it is removed. The result is 0 if such
// members stay, as long as no others return or join.
func (r *Reconfigurer) ReapAfter(conf *ring.Configuration) time.Duration {
	up := func(m ring.Member) bool { return r.core.Alive(m.ID) }
	remains := func(m ring.Member) bool { return up(m) && !r.InMemory(m.ID) }
	if !r.driver.MayReap(&conf.New, up, remains) {
		return 0
	}
	return max(r.opts.ReapAfter, 0)
}

// InMemory reports whether a member keeps its data in memory, as far as gossip knows.
func (r *Reconfigurer) InMemory(member ring.ID) bool { return r.gossipAbout(member).Memory }

// gossipAbout returns what gossip knows of a member, which may be nothing.
func (r *Reconfigurer) gossipAbout(member ring.ID) gossip.Node {
	for _, g := range r.core.Gossip.Members() {
		if g.ID == member {
			return g
		}
	}
	return gossip.Node{}
}

// ProposeRestore proposes the configuration after cur in which the named restore owns the ring, or,
// with an empty name, in which the ring serves again.
func (r *Reconfigurer) ProposeRestore(cur *ring.Configuration, name string) error {
	return r.driver.Restore(stepEnv{r}, cur, name)
}
