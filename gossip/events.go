package gossip

import (
	"context"
	"sync"

	metrics "github.com/armon/go-metrics"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxPending bounds the number of nodes with events waiting for a slow listener.
const maxPending = 2 * MaxNodes

// eventQueue delivers node changes to a listener from one goroutine, without ever blocking memberlist. It
// keeps only the latest state of each node, at the queue position of that node's first undelivered change.
type eventQueue struct {
	fn     func(Node)
	labels []metrics.Label
	wake   chan struct{}

	mu      sync.Mutex
	order   []ring.ID
	pending map[ring.ID]Node
}

func newEvents(fn func(Node), labels []metrics.Label) *eventQueue {
	return &eventQueue{fn: fn, labels: labels, wake: make(chan struct{}, 1), pending: map[ring.ID]Node{}}
}

// add queues a node's new state. If the queue is full and the node is not already in it, the event is
// dropped and counted.
func (q *eventQueue) add(n Node) {
	if q.fn == nil {
		return
	}
	q.mu.Lock()
	if _, ok := q.pending[n.ID]; !ok {
		if len(q.order) >= maxPending {
			q.mu.Unlock()
			metrics.IncrCounterWithLabels([]string{"gossip", "events", "dropped"}, 1, q.labels)
			return
		}
		q.order = append(q.order, n.ID)
	}
	q.pending[n.ID] = n
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

func (q *eventQueue) next() (Node, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.order) == 0 {
		return Node{}, false
	}
	id := q.order[0]
	q.order = q.order[1:]
	n := q.pending[id]
	delete(q.pending, id)
	return n, true
}

// run calls the listener until ctx ends. Events still queued at that point are discarded.
func (q *eventQueue) run(ctx context.Context) {
	for {
		select {
		case <-q.wake:
		case <-ctx.Done():
			return
		}
		for ctx.Err() == nil {
			n, ok := q.next()
			if !ok {
				break
			}
			q.fn(n)
		}
	}
}
