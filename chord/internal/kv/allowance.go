package kv

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
)

// A server that takes over must store its lock and a few new keys before it serves anything, including the deletes that
// would free space. So each node has two small allowances of bytes that full disks still take: one for acquiring locks, and
// one for the writes that soon follow through the same node. With only one, a server that retries its takeover every
// second would spend it all on the lock.

const (
	// allowanceBytes is the size of each allowance. A takeover needs a few KiB.
	allowanceBytes = 256 << 10
	// allowanceRate is how many bytes return to it per second. After some seconds, that is enough for another takeover.
	allowanceRate = 256
	// writeCost is about what a write stores besides its key and value.
	writeCost = allowanceBytes / replica.MaxExcused
	// takeoverTime is how long after the acquisition of a lock writes use their allowance.
	takeoverTime = 5 * time.Minute
)

type allowance struct {
	locks, writes *rate.Limiter
	// openUntil is the uptime until which writes may use theirs.
	openUntil atomic.Int64
}

func acquiresLock(ops []backend.TxnOp) bool {
	return slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbLock })
}

// beginTakeover records that a lock has been acquired through this node.
func (s *Service) beginTakeover() { s.allowance.openUntil.Store(int64(s.core.Uptime() + takeoverTime)) }

func (s *Service) inTakeover() bool {
	return s.core.Uptime() < time.Duration(s.allowance.openUntil.Load())
}

// spendAllowance excuses the writes that full disks would refuse, if they may use an allowance and it covers all of them.
func (s *Service) spendAllowance(ctx context.Context, ops ...backend.TxnOp) {
	st, budget := s.core.State(), s.allowance.writes
	switch {
	case st == nil:
		return
	case acquiresLock(ops):
		budget = s.allowance.locks
	case !s.inTakeover():
		return
	}
	var keys []string
	cost := 0
	for _, op := range ops {
		if len(op.Value) > 0 && s.core.ShortOfRoom(st, op.Key) {
			keys = append(keys, op.Key)
			cost += writeCost + len(op.Key) + len(op.Value)
		}
	}
	if cost > 0 && budget.AllowN(time.Now(), cost) {
		s.replica.Excuse(ctx, st, keys)
	}
}
