package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Driver runs one register.Shard. It feeds the shard one input at a time and runs its timer. It passes the
// shard's writes to the store in order, its messages to the mesh and its results to the callers.
type Driver struct {
	replica *Replica
	index   int

	mu      sync.Mutex
	shard   *register.Shard
	callers map[uint64]chan<- register.Result
	token   uint64
	timer   *time.Timer
	due     time.Duration // when the timer fires; 0 when it is not set
	closed  bool

	// pause is closed when the member's pause for a snapshot ends, and is nil if there is none. Inputs that
	// arrive during a pause are queued in held, and resumer applies them afterwards.
	pause   <-chan struct{}
	held    []func(shard *register.Shard, now register.Now)
	resumer *time.Timer
}

func newDriver(r *Replica, index int, cfg register.Config, placement *ring.Placement) *Driver {
	d := &Driver{replica: r, index: index, callers: map[uint64]chan<- register.Result{}}
	d.shard = register.NewShard(cfg, placement)
	d.timer = time.AfterFunc(time.Hour, d.tick)
	d.timer.Stop()
	d.resumer = time.AfterFunc(time.Hour, d.applyHeld)
	d.resumer.Stop()
	return d
}

// Apply runs f on the shard and dispatches the shard's output. If the driver is paused, it queues f and
// returns at once.
func (d *Driver) Apply(f func(shard *register.Shard, now register.Now)) {
	d.mu.Lock()
	if d.pausedLocked() {
		d.held = append(d.held, f)
		d.mu.Unlock()
		return
	}
	d.applyLocked(f)
}

// step is Apply for an incoming message. It copies the message only while the driver is paused.
func (d *Driver) step(from ring.Node, m *register.Message) {
	d.mu.Lock()
	if d.pausedLocked() {
		kept := *m
		d.held = append(d.held, func(shard *register.Shard, now register.Now) { shard.Step(now, from, &kept) })
		d.mu.Unlock()
		return
	}
	d.applyLocked(func(shard *register.Shard, now register.Now) {
		if shard.Step(now, from, m); m.Time > shard.Clock() { // the shard has refused the sender's time
			d.replica.core.Clock.Suspect()
		}
	})
}

// ApplyAndWait returns once the shard has processed f, so the caller may report the result. Unlike Apply,
// it blocks while the driver is paused. Package snapshot bounds the length of a pause.
func (d *Driver) ApplyAndWait(f func(shard *register.Shard, now register.Now)) {
	d.applyAndWaitContext(context.Background(), f)
}

// applyAndWaitContext is like ApplyAndWait, but returns false without calling f if ctx ends during a pause.
func (d *Driver) applyAndWaitContext(ctx context.Context, f func(shard *register.Shard, now register.Now)) bool {
	d.mu.Lock()
	for d.pausedLocked() {
		over := d.pause
		d.mu.Unlock()
		select {
		case <-over:
		case <-ctx.Done():
			return false
		}
		d.mu.Lock()
	}
	d.applyLocked(f)
	return true
}

// applyLocked runs f and dispatches the shard's output. The caller must hold d.mu, which applyLocked
// releases.
func (d *Driver) applyLocked(f func(shard *register.Shard, now register.Now)) {
	if d.closed {
		d.mu.Unlock()
		return
	}
	out := d.beginInput()
	defer out.release()
	f(d.shard, d.replica.core.Now())
	if writes := d.endInput(out); len(writes) > 0 {
		d.replica.core.Store.Commit(d.index, writes, d.synced) // under the lock, to keep writes in order
	} else if d.shard.AwaitsSync() && barrier.Holds(barrier.HurryReply) {
		d.replica.core.Store.Hurry()
	}
	d.mu.Unlock()
	d.dispatch(out)
}

// beginInput prepares the shard for an input. The caller must hold d.mu, and must release the outbox.
func (d *Driver) beginInput() *outbox {
	out := outboxes.Get().(*outbox)
	d.shard.Reuse(out.msgs)
	d.shard.SetDistances(d.replica.core.Peers.Distances())
	d.shard.SetSlow(d.replica.core.Peers.SlowMembers())
	d.shard.SetNearby(d.replica.core.Peers.NearbyMembers())
	d.shard.SetDisks(d.replica.core.Disks())
	trips := d.replica.core.Peers.RoundTrips()
	d.shard.SetSyncTime(d.replica.core.SyncTime())
	d.shard.SetRoundTrips(trips.Majority, trips.Farthest)
	return out
}

// endInput moves the shard's output to out and delivers its results. It returns the writes, which the caller
// must commit before it releases d.mu.
func (d *Driver) endInput(out *outbox) []register.Write {
	ready := d.shard.Ready()
	out.ready, out.msgs = ready, ready.Messages
	if ready.Drop != nil && d.replica.core.Store != nil && barrier.Holds(barrier.DropDurable) {
		// If this fails, the store rejects all further writes and notifies the node.
		_ = d.replica.core.Store.SaveFences([]register.FenceEntry{*ready.Drop})
	}
	for _, res := range ready.Results {
		if c := d.callers[res.Token]; c != nil {
			delete(d.callers, res.Token)
			c <- res // buffered for one result per token
		}
	}
	d.armTimer()
	return ready.Writes
}

// dispatch passes the rest of an input's output to the hooks and the mesh. The caller must not hold d.mu.
func (d *Driver) dispatch(out *outbox) {
	if len(out.ready.Newer) > 0 {
		d.replica.hooks.OnBehind(out.ready.Newer)
	}
	d.replica.hooks.OnReady(out.ready)
	d.send(out)
}

// outbox holds the output of one input, its messages, and a buffer to encode them in.
type outbox struct {
	ready register.Ready
	msgs  []register.Envelope
	body  []byte
}

var outboxes = sync.Pool{New: func() any { return new(outbox) }}

// An outbox that has grown beyond these capacities is not returned to the pool.
const maxPooledMessages, maxPooledBody = 256, 128 << 10

func (o *outbox) release() {
	if cap(o.msgs) <= maxPooledMessages && cap(o.body) <= maxPooledBody {
		clear(o.msgs)
		o.ready = register.Ready{}
		outboxes.Put(o)
	}
}

// send passes messages to the mesh, and reports to the shard those that could not be sent.
func (d *Driver) send(out *outbox) {
	for i := range out.msgs {
		m := &out.msgs[i].Msg
		if i == 0 || !sameRequest(m, &out.msgs[i-1].Msg) {
			out.body = register.AppendMessage(slices.Grow(out.body[:0], 256+m.Size()), m)
		}
		if !d.replica.core.InQuorum() && barrier.Holds(barrier.Rejoin) ||
			d.replica.core.Mesh.Send(out.msgs[i].To, core.SendRegister, out.body) != nil {
			unsent := out.msgs[i]
			d.Apply(func(shard *register.Shard, now register.Now) { shard.Unsent(now, &unsent) })
		}
	}
}

// sameRequest reports whether two consecutive messages are the same request to two owners, which send
// encodes only once.
func sameRequest(a, b *register.Message) bool {
	switch a.Kind {
	case register.MsgPrepare, register.MsgAccept, register.MsgOffer, register.MsgRead:
		return a.Kind == b.Kind && a.Round == b.Round && a.Digest == b.Digest && a.Time == b.Time
	}
	return false
}

// armTimer moves the timer forward if the shard's next deadline is earlier.
func (d *Driver) armTimer() {
	at, ok := d.shard.Deadline()
	if !ok || d.due != 0 && d.due <= at {
		return
	}
	d.due = at
	d.timer.Reset(max(at-d.replica.core.Uptime(), 0))
}

func (d *Driver) tick() {
	d.Apply(func(shard *register.Shard, now register.Now) {
		d.due = 0
		shard.Tick(now)
	})
}

// synced is called by the store when writes are durable or have failed. After a failure the store has
// notified the node, and nothing is acknowledged.
func (d *Driver) synced(upTo uint64, err error) {
	if err == nil {
		d.Apply(func(shard *register.Shard, now register.Now) { shard.Synced(now, upTo) })
	}
}

// Begin starts an operation, and returns its token and the channel that receives its result. A closed
// driver sends no result.
func (d *Driver) Begin(start func(shard *register.Shard, now register.Now, token uint64)) (token uint64, result <-chan register.Result) {
	token, result, _ = d.beginContext(context.Background(), start)
	return token, result
}

// beginContext is like Begin, but starts nothing and returns false if ctx ends during a pause.
func (d *Driver) beginContext(ctx context.Context, start func(shard *register.Shard, now register.Now, token uint64)) (token uint64, result <-chan register.Result, ok bool) {
	ok = d.applyAndWaitContext(ctx, func(shard *register.Shard, now register.Now) {
		token, result = d.newTokens(1)
		start(shard, now, token)
	})
	return token, result, ok
}

// BeginBatch starts n operations in one input, so that their writes are one request to the store. Their
// tokens are consecutive, starting at first, and all results arrive on one channel.
func (d *Driver) BeginBatch(n int, start func(shard *register.Shard, now register.Now, first uint64)) (first uint64, results <-chan register.Result) {
	d.ApplyAndWait(func(shard *register.Shard, now register.Now) {
		first, results = d.newTokens(n)
		start(shard, now, first)
	})
	return first, results
}

// Index returns the number of the driver's shard.
func (d *Driver) Index() int { return d.index }

// Waiting returns how many operations have not received their result yet.
func (d *Driver) Waiting() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.callers)
}

// newTokens allocates n consecutive tokens. It returns the first, and the channel that receives one result
// for each. The caller must hold d.mu.
func (d *Driver) newTokens(n int) (first uint64, results <-chan register.Result) {
	c := make(chan register.Result, n)
	first = d.token + 1
	for range n {
		d.token++
		d.callers[d.token] = c
	}
	return first, c
}

// Pause pauses the driver until over is closed. The caller must call Resume after closing it. Pause waits
// for the input that the shard is processing, and so may wait for the disk.
func (d *Driver) Pause(over <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if pending(over) { // otherwise the next pause may have started already
		d.pause = over
	}
}

// Paused reports whether the driver is paused.
func (d *Driver) Paused() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pausedLocked()
}

// pausedLocked reports whether the driver is paused. The caller must hold d.mu.
func (d *Driver) pausedLocked() bool { return d.pause != nil && pending(d.pause) }

// pending reports whether over is still open.
func pending(over <-chan struct{}) bool {
	select {
	case <-over:
		return false
	default:
		return true
	}
}

// Resume makes the driver apply the inputs that it queued during a pause. It does not block.
func (d *Driver) Resume() { d.resumer.Reset(0) }

func (d *Driver) applyHeld() {
	d.mu.Lock()
	if d.pausedLocked() { // paused again; the end of that pause calls Resume
		d.mu.Unlock()
		return
	}
	held := d.held
	d.pause, d.held = nil, nil
	d.mu.Unlock()
	for _, f := range held {
		d.Apply(f)
	}
}

// Close stops the driver. Pending operations get no result, and return when the node is done.
func (d *Driver) Close() {
	d.mu.Lock()
	d.closed = true
	d.timer.Stop()
	d.mu.Unlock()
}
