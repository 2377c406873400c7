package feed

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// tailTimeout bounds a request for the tail of a log.
	tailTimeout = tailWait + 5*time.Second
	// The pause after a request has failed doubles from minTailRetry to maxTailRetry.
	minTailRetry = 10 * time.Millisecond
	maxTailRetry = 500 * time.Millisecond
	// tailBackoff is the pause after a reply whose keys woke nobody, unless a waiter arrives. Callers that follow a
	// busy prefix rarely wait, and would otherwise cause a request for nearly every write.
	tailBackoff = 25 * time.Millisecond
	// idleTailBackoff replaces tailBackoff while nobody waits at all.
	idleTailBackoff = time.Second
	// tailLinger is how long the node keeps polling for a scope that nobody waits on, because most callers return
	// at once.
	tailLinger = 30 * time.Second
)

// tails polls the members' logs for the node's waiters. It adds goroutines, timers and a lock to waiters.
type tails struct {
	core *core.Core
	// kick tells run that a member may need a poller.
	kick chan struct{}

	mu      sync.Mutex
	waiters *waiters
	// polling ends when the waiters need prefixes that the requests in flight lack. It is replaced then.
	polling context.Context
	repoll  context.CancelFunc
}

func newTails(c *core.Core) *tails {
	t := &tails{core: c, kick: make(chan struct{}, 1), waiters: newWaiters()}
	t.polling, t.repoll = context.WithCancel(c.Context())
	return t
}

// update calls change under the lock. Afterwards it calls the wake functions of the waiters that were woken.
func (t *tails) update(change func()) {
	t.mu.Lock()
	change()
	woken := t.waiters.takeWoken()
	t.mu.Unlock()
	for _, w := range woken {
		w.wake()
	}
}

// add registers a waiter, or wakes it at once.
func (t *tails) add(w *waiter) {
	t.update(func() {
		if t.waiters.configure(t.core.State().Placement.Configuration()) {
			select {
			case t.kick <- struct{}{}:
			default:
			}
		}
		if t.waiters.include(w.scope.Prefix) {
			t.repoll()
			t.polling, t.repoll = context.WithCancel(t.core.Context())
		}
		if t.waiters.add(w); w.waiting && w.idle.Retry > 0 {
			w.retry = time.AfterFunc(w.idle.Retry, func() { t.update(func() { t.waiters.wake(w) }) })
		}
	})
}

// remove unregisters a waiter, unless it was woken. The caller may then read its outcome.
func (t *tails) remove(w *waiter) { t.update(func() { t.waiters.remove(w) }) }

// run keeps a poller running for each of the waiters' tails, until the node stops.
func (t *tails) run() {
	pollers := map[*tail]context.CancelFunc{}
	narrowed := t.core.Uptime()
	for {
		var ticked <-chan time.Time
		if len(pollers) > 0 {
			ticked = tick.Next(core.IdleInterval)
		}
		select {
		case <-t.kick:
			narrowed = t.core.Uptime()
		case <-ticked:
			t.update(func() {
				t.waiters.configure(t.core.State().Placement.Configuration())
				t.waiters.wakeLagging(t.core.Peers.Usable)
				if now := t.core.Uptime(); now-narrowed >= tailLinger {
					t.waiters.narrow()
					narrowed = now
				}
			})
		case <-t.core.Context().Done():
			return
		}
		t.update(func() { t.adjust(pollers) })
	}
}

// adjust starts and stops pollers to match the waiters' tails. The caller must hold t.mu.
func (t *tails) adjust(pollers map[*tail]context.CancelFunc) {
	for tl, stop := range pollers {
		if t.waiters.tails[tl.member] != tl {
			stop()
			delete(pollers, tl)
		}
	}
	for _, tl := range t.waiters.tails {
		if pollers[tl] == nil {
			ctx, stop := context.WithCancel(t.core.Context())
			pollers[tl] = stop
			t.core.Go(func() { t.follow(ctx, tl) })
		}
	}
}

// follow polls one member until ctx ends.
func (t *tails) follow(ctx context.Context, tl *tail) {
	var backoff time.Duration
	for retry := minTailRetry; ctx.Err() == nil; {
		t.mu.Lock()
		polling, req := t.polling, &TailRequest{After: tl.at, Prefixes: t.waiters.prefixes, Wait: tl.up}
		t.mu.Unlock()
		reply, err := t.poll(ctx, polling, tl.member, req)
		var pause time.Duration
		wasIdle := backoff == idleTailBackoff
		backoff = 0
		t.update(func() {
			switch {
			case polling.Err() != nil || t.waiters.tails[tl.member] != tl: // the reply may lack keys, or is not needed
			case err != nil:
				tl.up = false
				pause, retry = retry, min(2*retry, maxTailRetry)
			default:
				t.waiters.extend(tl, reply)
				pause, retry = tailPace, minTailRetry
				backoff = t.backoffAfter(reply, wasIdle)
			}
		})
		if backoff > 0 {
			select {
			case <-time.After(backoff):
			case <-tl.joined:
			case <-ctx.Done():
			}
		}
		_ = core.Sleep(ctx, pause) // the loop checks ctx
	}
}

// backoffAfter returns how long to wait for a new waiter before the next request. wasIdle is set if the reply covers
// a time without waiters. The caller must hold t.mu.
func (t *tails) backoffAfter(reply *TailReply, wasIdle bool) time.Duration {
	switch {
	case len(t.waiters.woken) > 0, len(reply.Entries) == 0, len(reply.Entries) >= tailPage/2:
		return 0
	case len(t.waiters.byScope) == 0:
		return idleTailBackoff
	case wasIdle: // The entries are older than the waiters, which need the next ones.
		return 0
	}
	return tailBackoff
}

// poll sends one request, and cancels it when polling ends.
func (t *tails) poll(ctx, polling context.Context, member ring.Node, req *TailRequest) (*TailReply, error) {
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	defer context.AfterFunc(polling, cancel)()
	return core.Call(ctx, t.core, member, core.CallLogTail, req, t.onTail)
}
