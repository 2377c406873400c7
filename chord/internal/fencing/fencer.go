package fencing

import (
	"context"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Driver(key string) *replica.Driver
	Drivers() []*replica.Driver
	ReadCommitted(ctx context.Context, key string, stale bool) (register.Value, error)
	Registers(ctx context.Context) replica.Registers
	RunOnShard(ctx context.Context, key string, start func(shard *register.Shard, now register.Now, token uint64)) (register.Result, error)
}

// Lister is the part of list.Lister that this package uses.
type Lister interface {
	Query(ctx context.Context, q listing.Query) (*backend.ListResult, error)
}

// Fencer holds a node's table of fences. It passes the entries that one shard learns on to the other shards
// and to the store, and completes unfinished fences that block operations.
type Fencer struct {
	core    *core.Core
	replica Replica
	list    Lister

	refusalLog *rate.Limiter
	work       chan struct{}

	mu       sync.Mutex
	known    register.Fences
	learned  register.Fences   // not passed to the shards yet
	unsealed map[string]bool   // locks whose fences need completing; true once that has started
	cleared  map[string]uint64 // by lock, the last token for which Unraised has ended the earlier holders' writes
	// confirmed holds, by lock, the last token that was seen to hold the lock while its fence was in force.
	confirmed map[string]uint64

	// sawDead is set when Vouched finds a write that this member considers dead.
	sawDead atomic.Bool
}

// New returns a fencer that knows the fences in the node's store.
func New(c *core.Core, replica Replica, list Lister) *Fencer {
	f := &Fencer{
		core: c, replica: replica, list: list, refusalLog: rate.NewLimiter(refusalLogRate, 5), work: make(chan struct{}, 1),
		known: register.Fences{}, learned: register.Fences{}, unsealed: map[string]bool{},
	}
	if c.Store != nil && barrier.Holds(barrier.RestartFences) {
		f.addEntries(c.Store.Fences())
	}
	return f
}

// RegisterHandlers registers the fencer's RPC handlers with the mesh.
func (f *Fencer) RegisterHandlers() {
	core.HandleCall(f.core, core.CallInstallFence, f.onInstallFence)
	core.HandleCall(f.core, core.CallFenced, f.onFencedCells)
	core.HandleCall(f.core, core.CallFencedSums, f.onFencedSums)
}

// Start starts the goroutine that spreads and completes fences until the node stops.
func (f *Fencer) Start() { f.core.Go(f.run) }
