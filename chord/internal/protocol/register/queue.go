package register

import (
	"slices"
	"time"
)

const (
	// maxBatch is the maximum number of changes in one ballot round.
	maxBatch = 64
	// maxBatchBytes limits the data of the changes in one round. The first change is always included.
	maxBatchBytes = 1 << 20
)

// queue holds the changes to one key that this node proposes. Only one ballot round per queue is in
// progress at a time. Changes that arrive in the meantime share the next round, and each gets its own
// result, so the round-trip time does not limit the throughput of a hot key.
type queue struct {
	name  string // key in Shard.queues
	key   string
	byOld bool  // see SubmitByOld
	ops   []*op // waiting operations, excluding those in the current round
	round *round
	// mustPrepare makes the next round begin with a Prepare, because the last round did not find the owners
	// in the expected state.
	mustPrepare bool
	// contended is set once the queue has met another proposer; see handOver.
	contended bool
	rival     *rival // nil until another node proposes a value
	// yieldUntil is when the round that another node is preparing should have ended, and yields counts
	// the waits for such rounds; see awaitsRival.
	yieldUntil time.Duration
	yields     int
	// lead is how far the next ballot lies ahead of the wall clock; see noteLoss.
	lead    uint64
	tries   int
	backoff timer
	turns   turns
}

// enqueue queues an operation to be proposed by this node.
func (s *Shard) enqueue(o *op) {
	if o.ended {
		return
	}
	q := s.queues[o.queueName()]
	if q == nil {
		q = &queue{name: o.queueName(), key: o.key, byOld: o.byOld}
		s.queues[q.name] = q
	}
	q.ops = append(q.ops, o)
	if q.round == nil && q.backoff.index == 0 {
		s.startRound(q)
	}
}

// dequeue removes an operation that has ended from its queue.
func (s *Shard) dequeue(q *queue, o *op) {
	same := func(other *op) bool { return other == o }
	q.ops = slices.DeleteFunc(q.ops, same)
	q.turns.waiting = slices.DeleteFunc(q.turns.waiting, same)
	s.dropIfEmpty(q)
}

// dropIfEmpty discards a queue that has no work left.
func (s *Shard) dropIfEmpty(q *queue) {
	if q.round == nil && len(q.ops) == 0 && len(q.turns.waiting) == 0 && s.queues[q.name] == q {
		s.timers.stop(&q.backoff)
		s.timers.stop(&q.turns.timer)
		delete(s.queues, q.name)
	}
}

// preferSettling moves the operations that settle the key for a fence to the front. The others may be waiting for
// that fence to be sealed, and would keep those out of every round.
func (q *queue) preferSettling() {
	for i, o := range q.ops {
		if o.settle.Key != "" {
			copy(q.ops[1:], q.ops[:i])
			q.ops[0] = o
		}
	}
}

// batch takes the changes for the next round off the queue.
func (q *queue) batch() []*op {
	q.preferSettling()
	n, size := 0, 0
	var fences *[]Fence
	for _, o := range q.ops {
		size += o.change.size()
		if n > 0 && size > maxBatchBytes || n == maxBatch {
			break
		}
		if o.change.writes() {
			if fences == nil {
				fences = &o.change.Fences
			} else if !slices.Equal(*fences, o.change.Fences) && holds(ruleBatch) {
				break // or a valid change could be fenced off together with another
			}
		}
		n++
	}
	ops := slices.Clone(q.ops[:n])
	q.ops = slices.Delete(q.ops, 0, n)
	return ops
}
