package kv

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/listing"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/turns"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Replica is the part of replica.Replica that this package uses.
type Replica interface {
	AwaitVotes(ctx context.Context, epoch uint64, prefix string) error
	Admit(ctx context.Context, key string) (*admission.Pass, error)
	AdmitAndWrite(ctx context.Context, key string, c register.Change) (register.Result, error)
	AdmitBytes(ctx context.Context, key string, bytes int) (leave func(), err error)
	Coordinator() *txn.Coordinator
	Excuse(ctx context.Context, st *core.RingState, keys []string)
	Read(ctx context.Context, key string, stale bool) (register.Result, error)
	ReadCommitted(ctx context.Context, key string, stale bool) (register.Value, error)
	Registers(ctx context.Context) replica.Registers
	VoteMayChange(ctx context.Context, key string) (bool, error)
	Write(ctx context.Context, key string, c register.Change) (register.Result, error)
}

// Lister is the part of list.Lister that this package uses.
type Lister interface {
	List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
	Query(ctx context.Context, q listing.Query) (*backend.ListResult, error)
}

// Fencer is the part of fencing.Fencer that this package uses.
type Fencer interface {
	Enforces(of backend.Fence) bool
	InForce(lock string) uint64
	Outdated(of backend.Fence) bool
	RecordRefusal(counter string, r *register.Refusal)
	Refresh(ctx context.Context, lock string) error
	Unraised(ctx context.Context, of backend.Fence) (bool, error)
	Supersede(ctx context.Context, of backend.Fence, session string) error
}

// Repairer is the part of repair.Repairer that this package uses.
type Repairer interface {
	RaiseRingFloor(ctx context.Context, bound uint64) error
}

// Options are the settings of a service. Only tests change them.
type Options struct {
	// ExpiryClock, unless nil, replaces the monotonic clock by which sessions and keys expire.
	ExpiryClock func() time.Duration
	// MaxSessions is how many sessions a member may have a copy of.
	MaxSessions int
}

// Service implements the operations of hosts on keys, transactions and sessions.
type Service struct {
	core    *core.Core
	replica Replica
	list    Lister
	fencing Fencer
	repair  Repairer
	opts    Options

	expirer *expirer // nil for a client
	// lockGate admits the operations on sessions and locks, except for renewals.
	lockGate admission.Gate
	// forwarded counts the transactions that are running for other nodes.
	forwarded atomic.Int32
	// shunned has a key for each ring.Node that has recently left a forwarded transaction unanswered.
	shunned    sync.Map
	turns      turns.Queue
	contention contention
	allowance  allowance
}

// New returns the service of a node whose store, if it has one, is open.
func New(c *core.Core, replica Replica, list Lister, fencing Fencer, repair Repairer, opts Options) *Service {
	s := &Service{core: c, replica: replica, list: list, fencing: fencing, repair: repair, opts: opts}
	s.allowance.locks = rate.NewLimiter(allowanceRate, allowanceBytes)
	s.allowance.writes = rate.NewLimiter(allowanceRate, allowanceBytes)
	if c.Store != nil {
		s.expirer = newExpirer(s)
	}
	return s
}

// RegisterHandlers registers the service's RPC handlers with the mesh.
func (s *Service) RegisterHandlers() {
	core.HandleCall(s.core, core.CallTxn, s.onTxn)
	core.HandleCall(s.core, core.CallSessionKeys, s.onSessionKeys)
	s.core.Mesh.HandleCall(core.CallSessions, func(context.Context, ring.Node, mesh.Decoder) (any, error) { return s.onSessions() })
}

// Start starts the expiry of sessions and keys on a member. It runs until the node stops.
func (s *Service) Start() {
	if s.expirer != nil {
		s.core.Go(s.expirer.run)
		s.core.Go(s.expirer.timekeeper.run)
	}
}
