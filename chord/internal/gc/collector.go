package gc

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	Coordinator() *txn.Coordinator
	Driver(key string) *replica.Driver
	Registers(ctx context.Context) replica.Registers
	SweepVote(ctx context.Context, key string) error
}

// Repairer is the part of repair.Repairer that this package uses.
type Repairer interface {
	CopyKeys(ctx context.Context, epoch uint64, from, to ring.Node, keys []string, limit *rate.Limiter) (brought int, failed map[string]register.Outcome, err error)
}

// Options are the settings of a collector.
type Options struct {
	// TombstoneAge is how long a tombstone is kept.
	TombstoneAge time.Duration
	// Rate limits the collector's scans and messages, in bytes per second.
	Rate int
}

// Collector removes the tombstones of deleted keys and the remains of abandoned transactions.
type Collector struct {
	core    *core.Core
	replica Replica
	repair  Repairer
	opts    Options

	limit *rate.Limiter // in bytes, shared by both goroutines
}

// New returns a collector that has not started.
func New(c *core.Core, replica Replica, repair Repairer, opts Options) *Collector {
	return &Collector{core: c, replica: replica, repair: repair, opts: opts, limit: core.NewLimiter(opts.Rate)}
}

// RegisterHandlers registers the collector's RPC handler with the mesh.
func (c *Collector) RegisterHandlers() { core.HandleCall(c.core, core.CallTombstones, c.onTombstones) }

// Start starts tombstone collection and transaction recovery on a member. Both run until the node stops.
func (c *Collector) Start() {
	if c.core.Store != nil {
		c.core.Go(newTombstoneGC(c, c.limit).run)
		c.core.Go(newTxnRecovery(c, c.limit).run)
	}
}

// SetRate changes the collector's rate limit.
func (c *Collector) SetRate(bytesPerSecond int) { core.SetLimiterRate(c.limit, bytesPerSecond) }
