package replica

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/barrier"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// maxQueuedMessages and maxQueuedBytes limit the messages that wait for the vote.Member. Further ones are
	// lost.
	maxQueuedMessages = 4 * vote.MaxOpen
	maxQueuedBytes    = vote.MaxOpenBytes
	// statusTimeout bounds one operation on the status of a vote.
	statusTimeout = 5 * time.Second
)

// voteDriver runs a member's vote.Member on one goroutine, and is its vote.Env. That goroutine is the only one
// that holds the locks of several shards at a time.
type voteDriver struct {
	replica *Replica
	drivers []*Driver
	wake    chan struct{}
	// possible caches vote.Possible for the current configuration.
	possible atomic.Bool

	mu       sync.Mutex
	queue    []func()
	messages int // in queue
	bytes    int // of those messages
	// idleIn is the Member's epoch while it has no votes and no input, and otherwise 0.
	idleIn uint64

	// Only the goroutine uses the remaining fields.
	member   *vote.Member
	requests []*vote.Request // among the current inputs; they can share a vote
	epoch    uint64
	locked   []*Driver
	outboxes []*outbox // one for each locked driver
	reported vote.Stats
}

var _ vote.Env = (*voteDriver)(nil)

// newVoteDriver restores the open votes into shards that have had no input yet, and starts the goroutine.
func newVoteDriver(r *Replica, drivers []*Driver, conf *ring.Configuration) (*voteDriver, error) {
	stored, err := r.core.Store.Votes()
	if err != nil {
		return nil, err
	}
	if !barrier.Holds(barrier.RestartVotes) {
		stored = nil
	}
	d := &voteDriver{replica: r, drivers: drivers, wake: make(chan struct{}, 1), epoch: conf.Epoch}
	if d.member, err = vote.New(d, r.core.ID.Node(), conf, stored); err != nil {
		return nil, err
	}
	d.possible.Store(vote.Possible(conf, r.core.ID.Node()))
	r.core.Go(d.run)
	return d, nil
}

// post queues an input. It never blocks.
func (d *voteDriver) post(input func()) {
	d.mu.Lock()
	d.queue, d.idleIn = append(d.queue, input), 0
	d.mu.Unlock()
	select {
	case d.wake <- struct{}{}:
	default:
	}
}

// onMessage queues a message from another member.
func (d *voteDriver) onMessage(from ring.Node, body []byte) {
	d.mu.Lock()
	admitted := d.messages < maxQueuedMessages && d.bytes+len(body) <= maxQueuedBytes
	if admitted {
		d.messages, d.bytes = d.messages+1, d.bytes+len(body)
	}
	d.mu.Unlock()
	if !admitted {
		return
	}
	body = bytes.Clone(body)
	d.post(func() {
		if err := d.member.Step(from, body); err != nil {
			d.replica.core.Log.Warn("dropped a message that could not be decoded", "from", from, "error", err)
		}
	})
}

// isIdleIn reports whether the Member is in epoch and has neither votes nor input.
func (d *voteDriver) isIdleIn(epoch uint64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.idleIn == epoch || !barrier.Holds(barrier.IdleVotes)
}

// run feeds the Member its inputs until the node stops.
func (d *voteDriver) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var inputs []func()
	var due time.Duration
	for {
		inputs = d.take(inputs)
		for _, input := range inputs {
			input()
		}
		d.member.Commit(d.requests...)
		d.requests = nil
		d.member.Tick()
		if d.member.Awaited() && barrier.Holds(barrier.HurryVotes) {
			d.replica.core.Store.Hurry()
		}
		d.reportStats()
		if at, ok := d.member.Deadline(); ok && at != due {
			due = at
			timer.Reset(at - d.replica.core.Uptime())
		}
		d.mu.Lock()
		if len(d.queue) == 0 && d.member.Open() == 0 {
			d.idleIn = d.epoch
		}
		d.mu.Unlock()
		select {
		case <-d.wake:
			runtime.Gosched() // Callers that were answered together call again together, and can share a vote.
		case <-timer.C:
			due = 0
		case <-d.replica.core.Context().Done():
			return
		}
	}
}

// take returns the queued inputs, and reuses the memory of spent for the next ones.
func (d *voteDriver) take(spent []func()) []func() {
	clear(spent)
	d.mu.Lock()
	defer d.mu.Unlock()
	inputs := d.queue
	d.queue, d.messages, d.bytes = spent[:0], 0, 0
	return inputs
}

// reportStats passes the Member's counters on to the metrics.
func (d *voteDriver) reportStats() {
	stats, was, m := d.member.Stats(), d.reported, d.replica.core.Metrics
	if stats == was || m == nil {
		return
	}
	d.reported = stats
	count := func(name string, n uint64) {
		if n > 0 {
			m.IncrCounter([]string{"votes", name}, float32(n))
		}
	}
	count("unanimous", stats.Unanimous-was.Unanimous)
	count("majority", stats.ByStatus-was.ByStatus)
	count("aborted", stats.Aborted-was.Aborted)
	count("settled", stats.Settled-was.Settled)
}

// Now implements vote.Env.
func (d *voteDriver) Now() register.Now { return d.replica.core.Now() }

// Lock implements vote.Env. It waits while the member is paused for a snapshot.
func (d *voteDriver) Lock(keys []string) []*register.Shard {
	shards := make([]*register.Shard, len(keys))
	for i, key := range keys {
		d.replica.core.Activity.RecordKey(key)
		driver := d.drivers[store.ShardOf(key, len(d.drivers))]
		if shards[i] = driver.shard; !slices.Contains(d.locked, driver) {
			d.locked = append(d.locked, driver)
		}
	}
	for over := d.tryLock(); over != nil; over = d.tryLock() {
		<-over
	}
	for _, driver := range d.locked {
		d.outboxes = append(d.outboxes, driver.beginInput())
	}
	return shards
}

// tryLock locks all of d.locked. If one of them is paused, it locks none, and returns the channel that is
// closed when the pause ends.
func (d *voteDriver) tryLock() <-chan struct{} {
	for i, driver := range d.locked {
		if driver.mu.Lock(); driver.pausedLocked() {
			over := driver.pause
			for _, driver := range d.locked[:i+1] {
				driver.mu.Unlock()
			}
			return over
		}
	}
	return nil
}

// Unlock implements vote.Env.
func (d *voteDriver) Unlock(w vote.Write, synced func()) {
	var writes []store.ShardWrites
	closed := false
	for i, driver := range d.locked {
		closed = closed || driver.closed
		if driver.shard.AwaitsSync() && barrier.Holds(barrier.HurryReply) {
			w.Lazy = false
		}
		if ws := driver.endInput(d.outboxes[i]); len(ws) > 0 {
			writes = append(writes, store.ShardWrites{Shard: driver.index, Writes: ws, Done: driver.synced})
		}
	}
	if !closed && (len(writes) > 0 || !w.Ballot.IsZero() || synced != nil) {
		commit := d.replica.core.Store.CommitVote
		if w.Lazy {
			commit = d.replica.core.Store.CommitVoteLazily
		}
		commit(writes, w.Ballot, w.Vote, func(err error) {
			if err == nil && synced != nil { // after a failure the store has notified the node
				d.post(synced)
			}
		})
	}
	for _, driver := range d.locked {
		driver.mu.Unlock()
	}
	for i, driver := range d.locked {
		if !closed {
			driver.dispatch(d.outboxes[i])
		}
		d.outboxes[i].release()
	}
	d.locked, d.outboxes = d.locked[:0], d.outboxes[:0]
}

// Send implements vote.Env.
func (d *voteDriver) Send(to ring.Node, body []byte) bool {
	return d.replica.core.InQuorum() && d.replica.core.Mesh.Send(to, core.SendVote, body) == nil
}

// Submit implements vote.Env.
func (d *voteDriver) Submit(key string, c register.Change, done func(register.Result)) {
	d.onStatus(key, done, func(shard *register.Shard, now register.Now, token uint64) {
		shard.Submit(now, token, key, c, d.replica.core.ExtendForSyncs(statusTimeout, 1))
	})
}

// Read implements vote.Env.
func (d *voteDriver) Read(key string, done func(register.Result)) {
	d.onStatus(key, done, func(shard *register.Shard, now register.Now, token uint64) {
		shard.Read(now, token, key, false, d.replica.core.ExtendForSyncs(statusTimeout, 1))
	})
}

// onStatus starts an operation on a status, and posts its result. The Member limits how many are in progress.
func (d *voteDriver) onStatus(key string, done func(register.Result), start func(shard *register.Shard, now register.Now, token uint64)) {
	c := d.replica.core
	_, result := d.drivers[store.ShardOf(key, len(d.drivers))].Begin(start)
	c.Go(func() {
		select {
		case res := <-result:
			d.post(func() { done(res) })
		case <-c.Context().Done():
		}
	})
}

// Peer implements vote.Env.
func (d *voteDriver) Peer(member ring.Node) (roundTrip time.Duration, usable bool) {
	return d.replica.core.Peers.RoundTrip(member) + d.replica.core.SyncTime(), !d.replica.core.Peers.Avoided(member)
}

// Slow implements vote.Env.
func (d *voteDriver) Slow(member ring.Node) bool { return d.replica.core.Peers.Slow(member) }

// HasCapacity implements vote.Env. Intents handle a full disk, because they still let keys be deleted.
func (d *voteDriver) HasCapacity() bool {
	return !d.replica.core.DiskFull() && !d.replica.core.Store.Overloaded(0)
}

// await waits for a result of the Member. It fails if ctx ends or the node stops.
func await[T any](ctx context.Context, c *core.Core, result <-chan T) (res T, err error) {
	select {
	case res = <-result:
		return res, nil
	case <-ctx.Done():
		return res, ctx.Err()
	case <-c.Context().Done():
		return res, c.Context().Err()
	}
}
