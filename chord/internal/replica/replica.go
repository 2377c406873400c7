package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Options are the settings of a replica. Only tests change them.
type Options struct {
	// Txns configures the transaction coordinator.
	Txns txn.Config
	// Drop, unless nil, selects incoming messages to drop.
	Drop func(m register.Message) bool
	// DropVote does the same for the messages about votes.
	DropVote func(kind vote.Kind) bool
}

// Hooks let the replica notify the components above it. They are set before the shards are
// opened. OnReady and OnBehind run after the shard's lock is released, and must not block.
type Hooks struct {
	// OnReady receives the output of every input to a shard.
	OnReady func(register.Ready)
	// OnBehind receives the nodes whose messages came from a newer configuration.
	OnBehind func(ahead []ring.Node)
	// Scan reads a range of keys for a transaction.
	Scan func(ctx context.Context, q txn.Range) (txn.ScanResult, error)
}

// Replica is a node's part in the consensus registers: it proposes and reads for local callers, and
// on a member it accepts for the keys that the member owns.
type Replica struct {
	core  *core.Core
	opts  Options
	hooks Hooks

	shards atomic.Pointer[[]*Driver]  // nil until the node has a configuration
	votes  atomic.Pointer[voteDriver] // nil until then too, and always on a client
	txns   *txn.Coordinator
	gate   admission.Gate      // admits hosts' operations on data
	bulk   *admission.BulkGate // admits their large writes first
	pause  writePause
	lags   lagTracker
	// excuses holds the keys that a full disk still takes.
	excuses excuses

	medianLag atomic.Uint32 // a gossip.Lag
}

// New returns a replica whose shards are not open yet.
func New(c *core.Core, opts Options) (*Replica, error) {
	txns, err := txn.New(opts.Txns)
	if err != nil {
		return nil, err
	}
	txns.SetRoundTripFunc(func() time.Duration { return c.Peers.RoundTrips().Farthest + 2*c.SyncTime() })
	bulk := admission.NewBulkGate(func() time.Duration { return c.Peers.RoundTrips().Farthest })
	return &Replica{core: c, opts: opts, txns: txns, bulk: bulk, excuses: excuses{until: map[string]time.Duration{}}}, nil
}

// SetHooks sets the hooks. It must be called before the shards are opened.
func (r *Replica) SetHooks(hooks Hooks) { r.hooks = hooks }

// RegisterHandlers registers the replica's message handlers with the mesh.
func (r *Replica) RegisterHandlers() {
	r.core.Mesh.HandleSend(core.SendRegister, r.onRegister)
	r.core.Mesh.HandleSend(core.SendVote, r.onVote)
	core.HandleCall(r.core, core.CallExcuse, r.onExcuse)
}

// Coordinator returns the node's transaction coordinator.
func (r *Replica) Coordinator() *txn.Coordinator { return r.txns }
