package list

import (
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Coordinator() *txn.Coordinator
	MedianLag() time.Duration
	PauseCooldown(prefix string) time.Duration
	PauseWrites(id uint64, prefix string, d time.Duration)
	Registers(ctx context.Context) replica.Registers
	Rewrite(ctx context.Context, key string) error
	VotesQuiet(ctx context.Context, epoch uint64, prefix string) bool
}

// Lister lists keys for local callers, and answers the listings of other nodes.
type Lister struct {
	core    *core.Core
	replica Replica

	lists sharedLists
}

// New returns a lister. Its goroutines last only as long as a caller's operation.
func New(c *core.Core, replica Replica) *Lister { return &Lister{core: c, replica: replica} }

// RegisterHandlers registers the lister's RPC handlers with the mesh.
func (l *Lister) RegisterHandlers() {
	core.HandleCall(l.core, core.CallScan, l.OnScan)
	core.HandleCall(l.core, core.CallChanges, l.OnChanges)
}
