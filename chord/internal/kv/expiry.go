package kv

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/session"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/internal/base/tick"
)

const (
	// expireStagger is how much longer each owner of a key waits than the owner before it.
	expireStagger = 3 * time.Second
	// minLockWait is the shortest wait for a session to become due, so that many of them are handled in batches.
	minLockWait = 20 * time.Millisecond
	// changeDelay is how long changes are batched. A lifetime begins when its change is read, so this delays expiry.
	changeDelay = 50 * time.Millisecond
	// expireTimeout bounds one attempt to expire a key or session.
	expireTimeout = releaseTimeout + 5*time.Second
	// MaxExpiring limits the attempts of a lane. At most maxRetries of them are retries. At most
	// maxQuorumless of those concern keys that appear to have no quorum, so that they do not hold up
	// retries that can succeed.
	MaxExpiring   = 64
	maxRetries    = MaxExpiring / 2
	maxQuorumless = maxRetries / 2
	// maxLifetimes is how many expiring registers a lane tracks. Any others expire late.
	maxLifetimes = 500_000
	// sweepInterval is the time between two sweeps for the keys of ended sessions. Each reads sweepPageSize rows.
	sweepInterval = 5 * time.Second
	sweepPageSize = 512
)

// expirer expires sessions and keys. It learns of them as they become durable in the local store. It also
// finishes work that other nodes abandoned, for example when a node ended a session and died before
// releasing its keys.
type expirer struct {
	service *Service
	// Sessions and lock delays have a lane of their own, so that no number of expiring keys delays a failover.
	locks, keys *expiryLane
	// ended is signaled when a lane may have room for another attempt.
	ended chan struct{}
	// since is the cursor for Store.ExpiringChanges.
	since uint64
	// held is the cursor of the sweep.
	held      store.Held
	nextSweep time.Duration // when the next sweep is due
	pass      indexPass
	// timeline is the version of the timekeeper's timeline that the tracked keys reflect.
	timekeeper *timekeeper
	timeline   *seenTimeline

	mu            sync.Mutex
	localSessions map[string]struct{} // keys of the local session registers, without tombstones
}

// An expiryLane is a queue of expiring registers with the attempts on them. expirer.mu guards busy and failed.
type expiryLane struct {
	lifetimes *session.Lifetimes
	busy      map[string]attempt // attempts in progress, by key
	failed    []string           // keys whose attempts failed since the last check
}

func newExpiryLane() *expiryLane {
	return &expiryLane{lifetimes: session.NewLifetimes(expireStagger, maxLifetimes), busy: map[string]attempt{}}
}

// dueBy reports whether a register of the lane may be due at the given time.
func (l *expiryLane) dueBy(at time.Duration) bool {
	next, ok := l.lifetimes.Next()
	return ok && next <= at
}

// laneOf returns the lane of a register. Those of sessions have internal keys.
func (e *expirer) laneOf(key string) *expiryLane {
	if key < " " {
		return e.locks
	}
	return e.keys
}

// attempt describes an attempt to expire a key: whether it is a retry, and whether the key appears to have
// no quorum.
type attempt struct{ retry, quorumless bool }

func newExpirer(service *Service) *expirer {
	e := &expirer{service: service, locks: newExpiryLane(), keys: newExpiryLane(), ended: make(chan struct{}, 1), localSessions: map[string]struct{}{}}
	e.timekeeper = &timekeeper{service: service, now: e.now}
	return e
}

// now reads the clock that expiry uses.
func (e *expirer) now() time.Duration {
	if f := e.service.opts.ExpiryClock; f != nil {
		return f()
	}
	return e.service.core.Uptime()
}

// sessions returns how many sessions this member has a copy of.
func (e *expirer) sessions() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.localSessions)
}

// run expires keys and sessions until the node stops.
func (e *expirer) run() {
	ctx := e.service.core.Context()
	restored := false
	defer func() {
		if restored { // Otherwise the saved ages are still the best.
			e.saveAges()
		}
	}()
	for loaded := false; ; {
		changed := e.service.core.Store.ExpiringChanged() // before the check, so that no change is missed
		var err error
		var ended <-chan struct{} // set during a backlog, which does not wait for the next tick
		if !loaded {
			err = e.load(ctx)
			loaded = err == nil
		} else {
			loaded = e.loadChanges()
		}
		if loaded {
			e.followTimeline()
			err = errors.Join(e.readIndex(ctx), e.sweep(ctx))
			if !restored && e.pass.completed {
				e.restoreAges()
				restored = true
			}
			now := e.now()
			for _, lane := range []*expiryLane{e.locks, e.keys} {
				if e.expireDue(ctx, lane, now); lane.dueBy(now) {
					ended = e.ended
				}
			}
		}
		if err != nil && ctx.Err() == nil {
			e.service.core.Log.Debug("could not check for expired keys and sessions", "error", err)
		}
		if loaded && err == nil && e.pass.hurried > 0 && ctx.Err() == nil {
			continue
		}
		every := core.BusyInterval
		if loaded && err == nil && e.idle() {
			every = core.IdleInterval
		}
		select {
		case <-tick.Next(every):
			continue
		case <-e.nextLockDue(every):
			continue
		case <-ended:
			continue
		case <-changed:
		case <-ctx.Done():
			return
		}
		select { // batch the changes that follow
		case <-tick.Next(changeDelay):
		case <-ended:
		case <-ctx.Done():
			return
		}
	}
}

// nextLockDue returns a channel that fires when the next session or lock delay is due, so that a failover does not
// wait for a tick. It returns nil if that is not within the given time.
func (e *expirer) nextLockDue(within time.Duration) <-chan time.Time {
	next, ok := e.locks.lifetimes.Next()
	left := next - e.now()
	if !ok || left <= 0 || left > within { // A backlog goes on when an attempt ends.
		return nil
	}
	return time.After(max(left, minLockWait))
}

// idle reports whether no attempt is in progress and nothing is due soon.
func (e *expirer) idle() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	idle := func(l *expiryLane) bool { return len(l.busy)+len(l.failed) == 0 && !l.dueBy(e.now()+core.IdleInterval) }
	return idle(e.locks) && idle(e.keys)
}

// load reads all sessions from the store. Keys follow page by page, so that no number of them delays a failover.
func (e *expirer) load(ctx context.Context) error {
	e.since = e.service.core.Store.ExpiringCounter() // loadChanges reports every later change
	e.mu.Lock()
	clear(e.localSessions)
	e.mu.Unlock()
	e.pass.hurry()
	for after, more := "", true; more; { // includes sessions without a TTL
		page, err := e.service.core.Store.Scan(ctx, store.ScanOptions{Prefix: register.SessionPrefix, After: after})
		if err != nil {
			return err
		}
		for i := range page.Cells {
			after = page.Cells[i].Key
			e.observe([]string{after})
		}
		more = page.More
	}
	return nil
}

// loadChanges reads the changes that became durable since the last call. It returns false if the store can
// no longer list them.
func (e *expirer) loadChanges() bool {
	keys, counter, ok := e.service.core.Store.ExpiringChanges(e.since)
	if e.since = counter; ok {
		e.pass.expected += len(keys)
		e.observe(keys)
	}
	return ok
}

// observe updates the tracked lifetimes from the local cells of keys.
func (e *expirer) observe(keys []string) {
	for _, key := range keys {
		cell, _, err := e.service.core.Store.Load(key)
		if err != nil {
			continue // the refill of a damaged cell is reported as a change
		}
		e.track(key, &cell.Value)
	}
}

// track updates the tracked lifetime of a register. A key costs no memory until its last session.Horizon.
func (e *expirer) track(key string, v *register.Value) {
	now, lifetimes := e.now(), e.laneOf(key).lifetimes
	if _, isSession := register.ParseSessionKey(key); isSession {
		lifetimes.Observe(now, key, v)
		e.trackSession(key, v.Live)
		return
	}
	if v.Expires > timelineError {
		e.pass.needsTimeline = true
		e.timekeeper.needed.Store(true)
	}
	age := e.timeline.current(now).Age(v.Index())
	if v.Expires-age > session.Horizon {
		lifetimes.Forget(key)
		return
	}
	if lifetimes.HasRoomFor(key, v.Expires, age) {
		lifetimes.Observe(now, key, v)
		lifetimes.Backdate(now, key, v.Index(), age)
	}
}

// followTimeline applies the latest version of the timeline to the tracked keys.
func (e *expirer) followTimeline() {
	latest := e.timekeeper.latest.Load()
	if latest == e.timeline {
		return
	}
	if e.timeline == nil { // Keys that are due soon were taken for new ones.
		e.pass.hurry()
	}
	e.timeline = latest
	now := e.now()
	timeline := latest.current(now)
	e.keys.lifetimes.Continue(now, func(_ string, index uint64) time.Duration { return timeline.Age(index) })
}

// trackSession records whether this member has a copy of a session.
func (e *expirer) trackSession(key string, live bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if live {
		e.localSessions[key] = struct{}{}
	} else {
		delete(e.localSessions, key)
	}
	if m := e.service.core.Metrics; m != nil {
		m.SetGauge([]string{"sessions", "here"}, float32(len(e.localSessions)))
	}
}

// expireDue starts attempts for the registers that are due, within the concurrency limits. Retries have
// their own limit, so that they do not hold up first attempts.
func (e *expirer) expireDue(ctx context.Context, lane *expiryLane, now time.Duration) {
	st := e.service.core.State()
	if st == nil || !st.Member {
		return
	}
	e.mu.Lock()
	retries, quorumless := 0, 0
	for _, a := range lane.busy {
		if a.retry {
			retries++
		}
		if a.quorumless {
			quorumless++
		}
	}
	capacity := MaxExpiring - len(lane.busy)
	retries = min(capacity, maxRetries-retries)
	failed := lane.failed
	lane.failed = nil
	e.mu.Unlock()
	for _, key := range failed {
		lane.lifetimes.Failed(now, key)
	}
	rank := func(key string) int { return e.service.core.OwnerRank(st, key) }
	for _, d := range lane.lifetimes.DueRetries(now, retries, rank) {
		a := attempt{retry: true, quorumless: !e.service.core.QuorumReachable(st, d.Key)}
		if a.quorumless {
			quorumless++
		}
		if a.quorumless && quorumless > maxQuorumless {
			lane.lifetimes.Failed(now, d.Key)
			continue
		}
		e.expireKey(ctx, d, a)
		capacity--
	}
	examined := 0
	due := lane.lifetimes.Due(now, capacity, func(key string) int { examined++; return rank(key) })
	if examined > 0 { // Some registers take no attempt, because they have changed or it is another owner's turn.
		e.wake()
	}
	for _, d := range due {
		if e.service.core.QuorumReachable(st, d.Key) {
			e.expireKey(ctx, d, attempt{})
		} else {
			lane.lifetimes.Failed(now, d.Key) // it would probably fail; retry later, since the owners may be up after all
		}
	}
}

// wake lets a backlog continue.
func (e *expirer) wake() {
	select {
	case e.ended <- struct{}{}:
	default:
	}
}

// expireKey starts to expire a register that is due, unless it has changed.
func (e *expirer) expireKey(ctx context.Context, d session.Due, a attempt) {
	cell, _, err := e.service.core.Store.Load(d.Key)
	if err != nil {
		return // the cell is damaged, or the node has failed
	}
	if v := &cell.Value; v.Index() != d.Index || v.Expires == 0 {
		e.track(d.Key, v) // it has changed, no longer expires, or is gone
		return
	}
	e.startAttempt(ctx, d.Key, a, func(ctx context.Context) error {
		err := session.Expire(e.service.replica.Coordinator(), e.service.replica.Registers(ctx), d, e.service.heldBy(ctx))
		if m := e.service.core.Metrics; m != nil && err == nil {
			m.IncrCounter([]string{"lifetimes", "ended"}, 1)
		}
		return err
	})
}

// startAttempt runs do in the background, unless an attempt for the key is already in progress.
func (e *expirer) startAttempt(ctx context.Context, key string, a attempt, do func(ctx context.Context) error) {
	lane := e.laneOf(key)
	e.mu.Lock()
	_, busy := lane.busy[key]
	if !busy {
		lane.busy[key] = a
	}
	e.mu.Unlock()
	if busy {
		return
	}
	e.service.core.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, e.service.core.ExtendForSyncs(expireTimeout, 4))
		defer cancel()
		err := do(ctx)
		if err != nil && ctx.Err() == nil {
			e.service.core.Log.Debug("could not expire a key or session; will retry", "key", key, "error", err)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		delete(lane.busy, key)
		if err != nil {
			lane.failed = append(lane.failed, key)
		}
		e.wake()
	})
}

// sweep reads one page of the store's index of held keys, which also removes its stale rows.
func (e *expirer) sweep(ctx context.Context) error {
	now := e.service.core.Uptime()
	st := e.service.core.State()
	if now < e.nextSweep || st == nil || !st.Member {
		return nil
	}
	e.nextSweep = now + sweepInterval
	held, err := e.service.core.Store.Held(ctx, store.HeldOptions{After: e.held, Limit: sweepPageSize})
	if err != nil {
		return err
	}
	e.held = held.Next
	left := slices.DeleteFunc(held.Held, func(h store.Held) bool { return e.liveLocally(h.Session) || e.service.core.OwnerRank(st, h.Key) != 0 })
	if len(left) > 0 {
		e.startAttempt(ctx, "", attempt{}, func(ctx context.Context) error { return e.release(ctx, left) })
	}
	return nil
}

// liveLocally reports whether the local copy of a session shows it as live.
func (e *expirer) liveLocally(id string) bool {
	cell, _, err := e.service.core.Store.Load(register.SessionKey(id))
	s, bad := register.SessionOf(&cell.Value)
	return err == nil && bad == nil && s.State == register.SessionLive
}

// release releases the keys whose sessions have ended.
func (e *expirer) release(ctx context.Context, left []store.Held) error {
	r := e.service.replica.Registers(ctx)
	of := make([]string, len(left))
	for i, h := range left {
		of[i] = h.Session
	}
	ended, err := e.service.replica.Coordinator().Ended(r, of)
	if err != nil {
		return err
	}
	return r.Each(len(left), func(i int) error {
		if !ended[left[i].Session] {
			return nil
		}
		return e.service.replica.Coordinator().Release(r, left[i].Key, left[i].Session)
	})
}
