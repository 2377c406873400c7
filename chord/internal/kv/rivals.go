package kv

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/base/turns"
)

// Transactions without conditions on the keys that they write cannot fail on each other, so they take turns instead
// of competing. Those of one member share votes, or else queue by key. A member that meets a rival on a key forwards its
// transactions to the arbiter, the one member at which all rivals meet. None of this is needed for safety.

const (
	// arbiterKey selects the arbiter, which is its first healthy owner. A transaction can have several contended keys,
	// so an arbiter for each key would not end the competition.
	arbiterKey = "arbiter"
	// contendedFor is how long a key counts as contended after two members have written it.
	contendedFor = 2 * time.Second
	// suspectedFor is how long it does after a lost vote, unless the arbiter confirms a rival. The cause may also have been
	// a snapshot, during which members refuse all votes.
	suspectedFor = 100 * time.Millisecond
	// turnLease is how long a transaction keeps its turn. One that needs longer probably waits for another of its keys.
	turnLease = time.Second
	// minShared bounds the queue of transactions without turns: all that a member admits fit into a few votes.
	minShared = 16
	// sharedTries is how often the arbiter lets a transaction be outvoted. Its intents would stop all others on its keys.
	sharedTries = 8
)

// blindWrites returns the keys that a transaction writes, or nil if it has any condition other than a lock.
func blindWrites(ops []backend.TxnOp) (keys []string) {
	for i := range ops {
		switch ops[i].Verb {
		case backend.VerbSet, backend.VerbDelete:
			keys = append(keys, ops[i].Key)
		case backend.VerbCheckSession:
		default:
			return nil
		}
	}
	return keys
}

// runAtMember runs a transaction for which mayForward holds. It does not pass on one that a rival has forwarded.
func (s *Service) runAtMember(ctx context.Context, pass *admission.Pass, ops []backend.TxnOp, fromRival bool) (*backend.TxnResult, error) {
	keys := blindWrites(ops)
	if keys == nil {
		return s.run(ctx, s.replica.Registers(ctx), ops)
	}
	if fromRival {
		return s.runInTurn(ctx, pass, ops, keys)
	}
	self := s.core.ID.Node()
	arbiter := append(s.healthyOwners(arbiterKey), self)[0]
	if arbiter == self {
		s.contention.observe(s.core.Uptime(), self, keys)
		return s.runInTurn(ctx, pass, ops, keys)
	}
	if !s.contention.any(s.core.Uptime(), keys) {
		if res, err := s.runOrYield(ctx, pass, ops, keys); !errors.Is(err, errContended) {
			return res, err
		}
	}
	if res, err := s.forward(ctx, arbiter, &TxnRequest{Ops: ops, Rival: self}); err != errNotForwarded {
		return res, err
	}
	return s.runInTurn(ctx, pass, ops, keys)
}

// sharesVotes reports whether a transaction would wait in the queue of the member's votes, and at least minShared like it
// fit into one. It then needs no turn. A member that does not own every key fetches cells, which go stale in that queue.
func (s *Service) sharesVotes(r replica.Registers, ops []backend.TxnOp) bool {
	size := 0
	for i := range ops {
		size += len(ops[i].Key) + len(ops[i].Value)
	}
	isSmall := len(ops) <= register.MaxBatchKeys/minShared && size <= register.MaxBatchData/minShared
	return isSmall && r.CanVote() && s.core.State().Placement.Configuration().New.FullyReplicated()
}

// errContended ends a transaction that has lost a vote, and has had no effect.
var errContended = errors.New("other members are writing the same keys")

// yielding is the registers of a transaction that does not use intents against rivals.
type yielding struct {
	replica.Registers
	// atOnce ends the transaction after one vote, instead of reading its keys for a second.
	atOnce bool
}

// Outvoted implements txn.Yielder.
func (y yielding) Outvoted(last bool) error {
	if last || y.atOnce {
		return errContended
	}
	return nil
}

// runOrYield runs a transaction after those that are queued for its keys. It fails with errContended as soon as it meets
// another member's, and the transaction should then go to the arbiter.
func (s *Service) runOrYield(ctx context.Context, pass *admission.Pass, ops []backend.TxnOp, keys []string) (*backend.TxnResult, error) {
	r := s.replica.Registers(ctx)
	r.Impatient = true
	if !s.sharesVotes(r, ops) {
		turn := s.turns.Join(keys)
		defer turn.End()
		if err := s.await(ctx, pass, turn); err != nil {
			return nil, err
		}
		if s.contention.any(s.core.Uptime(), keys) {
			return nil, errContended
		}
	}
	res, err := s.run(ctx, yielding{r, true}, ops)
	if errors.Is(err, errContended) {
		s.contention.mark(s.core.Uptime()+suspectedFor, keys)
	}
	return res, err
}

// runInTurn runs a transaction after those that are queued for its keys.
func (s *Service) runInTurn(ctx context.Context, pass *admission.Pass, ops []backend.TxnOp, keys []string) (*backend.TxnResult, error) {
	r := s.replica.Registers(ctx)
	for tries := 0; tries < sharedTries && s.sharesVotes(r, ops); tries++ {
		if res, err := s.runShared(ctx, pass, r, ops, keys); !errors.Is(err, errContended) {
			return res, err
		}
	}
	turn := s.turns.Join(keys)
	defer turn.End()
	if err := s.await(ctx, pass, turn); err != nil {
		return nil, err
	}
	return s.run(ctx, r, ops)
}

// runShared runs a transaction that shares votes, and uses no intents. After a lost vote it may have to read its keys. Such a
// read interrupts the votes, which would make more of them read. So only the first in line does, and the others wait for it.
func (s *Service) runShared(ctx context.Context, pass *admission.Pass, r replica.Registers, ops []backend.TxnOp, keys []string) (*backend.TxnResult, error) {
	res, err := s.run(ctx, yielding{r, true}, ops)
	if !errors.Is(err, errContended) {
		return res, err
	}
	turn := s.turns.Join(keys)
	defer turn.End()
	isFirst := !turn.Queued()
	if err := s.await(ctx, pass, turn); err != nil {
		return nil, err
	}
	if !isFirst {
		return nil, errContended
	}
	return s.run(ctx, yielding{r, false}, ops)
}

// await waits for a transaction's turn, for half of the time that ctx has left.
func (s *Service) await(ctx context.Context, pass *admission.Pass, turn *turns.Turn) error {
	waiting := ctx
	if turn.Queued() {
		pass.IgnoreLatency()
	}
	if left := core.TimeLeft(ctx); left > 0 && turn.Queued() {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, left/2)
		defer cancel()
	}
	if !turn.Wait(waiting, s.core.ExtendForSyncs(turnLease, 2)) {
		return backend.WithContextError(ctx, overloaded("overloaded: too many transactions are queued for the same keys, and this one was not started; try again"))
	}
	return nil
}

// contention remembers which keys several members have written recently. It forgets a key when another takes its slot.
type contention struct {
	mu    sync.Mutex
	slots [4096]contendedKey
}

type contendedKey struct {
	hash uint32
	// writer made the last write that the arbiter has seen, at the time written.
	writer         ring.Node
	written, until time.Duration
}

// slot returns the slot of a key, and whether the key has it. If take is set, the key then has it.
func (c *contention) slot(key string, take bool) (k *contendedKey, had bool) {
	hash := crc32.ChecksumIEEE([]byte(key))
	k = &c.slots[hash%uint32(len(c.slots))]
	if had = k.hash == hash; !had && take {
		*k = contendedKey{hash: hash}
	}
	return k, had
}

func (c *contention) any(now time.Duration, keys []string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(keys, func(key string) bool {
		k, had := c.slot(key, false)
		return had && now < k.until
	})
}

// mark makes keys count as contended until at least the given time.
func (c *contention) mark(until time.Duration, keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		k, _ := c.slot(key, true)
		k.until = max(k.until, until)
	}
}

// observe records a member's write at the arbiter, and returns the keys that another member has just written.
func (c *contention) observe(now time.Duration, writer ring.Node, keys []string) (contended []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		k, had := c.slot(key, true)
		if had && k.writer != writer && now < k.written+contendedFor {
			contended = append(contended, key)
		}
		k.writer, k.written = writer, now
	}
	return contended
}
