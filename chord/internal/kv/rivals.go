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
	"github.com/chord-plugin/chord-plugin/chord/internal/replica"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// Transactions without conditions on the keys that they write cannot fail on each other, so they take turns instead
// of competing. Those of one member queue by key. A member that keeps losing votes on a key forwards its transactions
// to the arbiter, the one member at which all rivals meet. None of this is needed for safety.

const (
	// arbiterKey selects the arbiter, which is its first healthy owner. A transaction can have several contended keys,
	// so an arbiter for each key would not end the competition.
	arbiterKey = "arbiter"
	// contendedFor is how long a key counts as contended after two members have written it.
	contendedFor = 2 * time.Second
	// turnLease is how long a transaction keeps its turn. One that needs longer probably waits for another of its keys.
	turnLease = time.Second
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
		return s.runInTurn(ctx, pass, ops, keys, false)
	}
	self := s.core.ID.Node()
	arbiter := append(s.healthyOwners(arbiterKey), self)[0]
	if arbiter == self {
		s.contention.observe(s.core.Uptime(), self, keys)
		return s.runInTurn(ctx, pass, ops, keys, false)
	}
	if !s.contention.any(s.core.Uptime(), keys) {
		if res, err := s.runInTurn(ctx, pass, ops, keys, true); !errors.Is(err, errContended) {
			return res, err
		}
	}
	if res, err := s.forward(ctx, arbiter, &TxnRequest{Ops: ops, Rival: self}); err != errNotForwarded {
		return res, err
	}
	return s.runInTurn(ctx, pass, ops, keys, false)
}

// errContended ends a transaction that has had no effect, and should go to the arbiter.
var errContended = errors.New("other members are writing the same keys")

// yielding is the registers of a transaction that would rather be forwarded than use intents.
type yielding struct{ replica.Registers }

// Outvoted implements txn.Yielder.
func (yielding) Outvoted() error { return errContended }

// runInTurn runs a transaction after those that are queued for its keys. If it may yield, it can fail with errContended.
func (s *Service) runInTurn(ctx context.Context, pass *admission.Pass, ops []backend.TxnOp, keys []string, mayYield bool) (*backend.TxnResult, error) {
	end, ok := s.turns.await(ctx, keys, pass.IgnoreLatency)
	if !ok {
		return nil, backend.WithContextError(ctx, overloaded("overloaded: too many transactions are queued for the same keys, and this one was not started; try again"))
	}
	defer end()
	defer time.AfterFunc(s.core.ExtendForSyncs(turnLease, 2), end).Stop()
	r := s.replica.Registers(ctx)
	if !mayYield {
		return s.run(ctx, r, ops)
	}
	if s.contention.any(s.core.Uptime(), keys) {
		return nil, errContended
	}
	res, err := s.run(ctx, yielding{r}, ops)
	if errors.Is(err, errContended) {
		s.contention.mark(s.core.Uptime(), keys)
	}
	return res, err
}

// turns queues transactions by key. Each joins the queues of all its keys at once, so there are no deadlocks.
type turns struct {
	mu sync.Mutex
	// last holds a channel for each key, which is closed when the last turn in its queue has ended.
	last map[string]chan struct{}
}

// await waits for a turn, for half of the time that ctx has left. It calls onQueued unless the keys are free. end
// may be called more than once.
func (t *turns) await(ctx context.Context, keys []string, onQueued func()) (end func(), ok bool) {
	own := make(chan struct{})
	var before []chan struct{}
	t.mu.Lock()
	for _, key := range keys {
		if last := t.last[key]; last != nil && last != own {
			before = append(before, last)
		}
		t.last[key] = own
	}
	t.mu.Unlock()
	end = sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		for _, key := range keys {
			if t.last[key] == own {
				delete(t.last, key)
			}
		}
		close(own)
	})
	if len(before) > 0 {
		onQueued()
	}
	if left := core.TimeLeft(ctx); left > 0 && len(before) > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, left/2)
		defer cancel()
	}
	for _, earlier := range before {
		select {
		case <-earlier:
		case <-ctx.Done():
			go func(end func()) { // those behind it still wait for those before it
				for _, earlier := range before {
					<-earlier
				}
				end()
			}(end)
			return nil, false
		}
	}
	return end, true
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

func (c *contention) mark(now time.Duration, keys []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range keys {
		k, _ := c.slot(key, true)
		k.until = now + contendedFor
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
