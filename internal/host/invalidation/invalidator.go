package invalidation

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

const (
	// MaxPendingBytes bounds the keys that are queued for invalidation. Whoever finds the queue full waits
	// until it has been handed to the host.
	MaxPendingBytes = 8 << 20
	// pendingOverhead is what a queued key costs besides its bytes.
	pendingOverhead = 64
	// FlushInterval is the time between two flushes of the keys that are not urgent.
	FlushInterval = time.Second
	// FirstNudge is the delay of the first call without keys that follows a call with keys; see run.
	FirstNudge = 5 * time.Millisecond
	// CostPerKey is how long a standby is assumed to need for each key. OpenBao queues the keys without
	// a limit, and does not tell when it has dropped them.
	CostPerKey = 250 * time.Microsecond
	// maxBacklog is the most work that a standby may have left when an outage ends.
	maxBacklog = time.Second
	// OutageLogInterval is the time between two log entries about an outage.
	OutageLogInterval = time.Minute
)

// errBehind is the cause of an outage in which no call has failed.
var errBehind = errors.New("the storage does not answer in time, or keys change faster than this server can follow")

// An invalidator tells a host which keys to drop from its caches. A follower or the mirror gives it the changed keys, and
// confirms up to which time it has named them all. The store gives it the keys that the host reads.
//
// If the last confirmed time is more than mirror.MaxLag ago, an outage begins: the invalidator names everything that
// the host may have cached, and then whatever it reads. One goroutine makes all calls to the host, and it
// never waits for the storage.
type invalidator struct {
	s     *Store
	clock *atomic.Uint64
	host  Host
	// standby is set if the host behaves as FollowAsStandby describes.
	standby bool
	// wake asks run to flush before its next tick.
	wake chan struct{}
	// started is closed after the first confirmation.
	started chan struct{}

	mu sync.Mutex
	// pending are the queued keys: true if the key may have changed, false if it is merely unverified. size
	// is their cost in bytes, and flushed is closed when pending is emptied. flushing is set while the host is
	// being called.
	pending  map[string]bool
	size     int
	flushed  chan struct{}
	flushing bool
	// cached are the keys that the host may hold, and used is set once the host has read anything.
	cached keySet
	used   bool
	// named records when keys were last named, in order to detect reads that were under way at the time.
	named namings
	// reminders has the keys that the host has yet to reload. reloading is when the oldest of those that it has
	// reloaded since the last tick was named, or zero.
	reminders map[string]*reminder
	reloading time.Time

	// The changes before confirmed have been queued, and those before delivered have been given to the host
	// and are not part of its backlog.
	// Both are reset by suspend, which also counts suspensions.
	confirmed, delivered time.Time
	suspensions          int
	// busyUntil is when the host should have dropped all keys that it was given; see CostPerKey.
	busyUntil time.Time
	// following is nil during an outage, and unfollow cancels it when one begins.
	following context.Context
	unfollow  context.CancelFunc
	// cause is the follower's last error since it confirmed. outageBegan and logged are when the outage began
	// and when it was last logged.
	cause               error
	outageBegan, logged time.Time
}

func newInvalidator(o *Observer, host Host, standby bool) *invalidator {
	never := func(string) bool { return false }
	if host.Reloads == nil {
		host.Reloads = never
	}
	if host.Authorizes == nil {
		host.Authorizes = never
	}
	if host.OnlyCached == nil {
		host.OnlyCached = never
	}
	return &invalidator{
		s: o.store, clock: &o.clock, host: host, standby: standby, wake: make(chan struct{}, 1), started: make(chan struct{}),
		pending: map[string]bool{}, flushed: make(chan struct{}), reminders: map[string]*reminder{},
		cached: newKeySet(), named: newNamings(), outageBegan: time.Now(),
	}
}

// ignored reports whether the host ignores invalidations at the moment, because it is the active server.
func (v *invalidator) ignored() bool { return v.standby && v.s.IsActive() }

// current reports whether the host may rely on its caches. If so, following ends when an outage begins.
func (v *invalidator) current() (following context.Context, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.following, v.following != nil && mirror.Lag(v.delivered) < mirror.MaxLag // After a pause of the process, run may not have noticed yet.
}

// currentFor reports whether the host may rely on its caches for d, even if nothing more is confirmed.
func (v *invalidator) currentFor(d time.Duration) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.following != nil && mirror.Lag(v.delivered)+d < mirror.MaxLag
}

// backlog returns how long the host is assumed to need for the keys that it was given. The caller holds v.mu.
func (v *invalidator) backlog() time.Duration { return max(0, time.Until(v.busyUntil)) }

// awaitStart returns true after the first confirmation, or false when ctx ends.
func (v *invalidator) awaitStart(ctx context.Context) bool {
	select {
	case <-v.started:
		return true
	case <-ctx.Done():
		return false
	}
}

// run calls the host with the queued keys until ctx ends.
//
// OpenBao leaves keys in its own queue until the next call if its dispatcher is busy when they arrive, or
// has not started yet. So a standby also gets calls without keys, at intervals that grow to FlushInterval.
func (v *invalidator) run(ctx context.Context) {
	tick, expiry, nudge := time.NewTicker(FlushInterval), time.NewTimer(mirror.MaxLag), time.NewTimer(FlushInterval)
	defer tick.Stop()
	defer expiry.Stop()
	defer nudge.Stop()
	for delay := FlushInterval; ; {
		select {
		case <-v.wake:
		case <-expiry.C:
		case <-tick.C:
			v.remind()
		case <-nudge.C:
			if v.standby {
				v.host.Changed()
				delay = min(2*delay, FlushInterval)
				nudge.Reset(delay)
			}
			continue
		case <-ctx.Done():
			return
		}
		called, left := v.flush()
		if called {
			delay = FirstNudge
			nudge.Reset(delay)
		}
		if left > 0 {
			expiry.Reset(left)
		}
	}
}

// flush hands the queue to the host. It reports whether there were any keys, and the time that is left until
// an outage begins.
func (v *invalidator) flush() (called bool, left time.Duration) {
	v.mu.Lock()
	if v.following != nil && mirror.Lag(v.applied()) >= mirror.MaxLag-v.backlog() {
		v.beginOutage()
	}
	pending, confirmed, suspensions := v.pending, v.applied(), v.suspensions
	if len(pending) > 0 {
		v.pending, v.size, v.flushing = map[string]bool{}, 0, true
		close(v.flushed)
		v.flushed = make(chan struct{})
	} else {
		pending = nil
	}
	v.mu.Unlock()

	var changed, unverified []string
	for _, key := range slices.Sorted(maps.Keys(pending)) {
		if pending[key] {
			changed = append(changed, key)
		} else {
			unverified = append(unverified, key)
		}
	}
	if len(unverified) > 0 {
		v.host.Unverified(unverified...)
	}
	if len(changed) > 0 {
		v.host.Changed(changed...)
	}

	queues := v.standby && !v.ignored()
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.flushing = false; queues {
		v.busyUntil = time.Now().Add(v.backlog() + time.Duration(len(pending))*CostPerKey)
	}
	if suspensions == v.suspensions {
		v.delivered = confirmed.Add(-v.backlog())
	}
	left = mirror.MaxLag - mirror.Lag(v.delivered)
	switch {
	case v.following != nil:
		left = max(left, time.Nanosecond) // If the host was slow, the next flush begins an outage.
	case left > 0 && v.backlog() <= maxBacklog:
		v.endOutage()
	default:
		v.logOutage()
	}
	return len(pending) > 0, left
}

// beginOutage queues everything that the host may have cached. The keys stay in v.cached, because the host
// need not drop them. The caller holds v.mu.
func (v *invalidator) beginOutage() {
	v.unfollow()
	v.following, v.outageBegan, v.logged = nil, time.Now(), time.Now()
	for key := range v.cached.evictable() {
		v.queue(key, false)
	}
	v.s.Log.Warn("standby_reads: cannot tell which keys have changed; cached keys are invalidated until this server has caught up", "error", v.outageCause())
}

// endOutage lets the host rely on its caches. The caller holds v.mu.
func (v *invalidator) endOutage() {
	v.following, v.unfollow = context.WithCancel(context.Background())
	if !v.logged.IsZero() {
		v.s.Log.Info("standby_reads: this server has caught up with the changes", "after", time.Since(v.outageBegan).Round(time.Millisecond))
	}
	select {
	case <-v.started:
	default:
		close(v.started)
	}
}

// logOutage logs an outage that continues, or a start that takes long. The caller holds v.mu.
func (v *invalidator) logOutage() {
	log, since := v.s.Log.Error, time.Since(v.outageBegan)
	switch {
	case v.logged.IsZero() && since >= mirror.MaxLag && v.cause == nil:
		v.logged = time.Now()
		v.s.Log.Info("standby_reads: waiting for the first cursor of the change feed and the first scan, which takes longer the more keys there are")
		return
	case v.logged.IsZero() && since >= mirror.MaxLag:
		log = v.s.Log.Warn
	case v.logged.IsZero(), time.Since(v.logged) < OutageLogInterval:
		return
	}
	v.logged = time.Now()
	log("standby_reads: still cannot tell which keys have changed; retrying", "failing_for", since.Round(time.Second), "error", v.outageCause())
}

// outageCause returns the reason for the current outage. The caller holds v.mu.
func (v *invalidator) outageCause() error {
	switch {
	case v.cause != nil:
		return v.cause
	case v.applied().Before(v.confirmed):
		return errNotReloaded
	}
	return errBehind
}

func (v *invalidator) flushSoon() {
	select {
	case v.wake <- struct{}{}:
	default:
	}
}

// queue adds a key to the queue. The caller holds v.mu.
func (v *invalidator) queue(key string, changed bool) {
	was, queued := v.pending[key]
	if !queued {
		v.size += len(key) + pendingOverhead
	}
	v.pending[key] = changed || was
}

// queueChanged queues a key that the host must drop. The caller holds v.mu.
func (v *invalidator) queueChanged(key string) {
	v.queue(key, true)
	if v.host.Reloads(key) && !v.ignored() {
		v.expectReload(key)
	}
	v.cached.remove(key)
}

// awaitRoom waits until the queue is below its limit. If the host does not drain it in time, the caller
// exceeds the limit rather than lose a key. The caller holds v.mu, which awaitRoom releases while it waits.
func (v *invalidator) awaitRoom(ctx context.Context) {
	if v.size < MaxPendingBytes {
		return
	}
	ctx, cancel := v.s.WithTimeout(ctx)
	defer cancel()
	for v.size >= MaxPendingBytes && ctx.Err() == nil && v.s.Context.Err() == nil {
		flushed := v.flushed
		v.mu.Unlock()
		v.flushSoon()
		select {
		case <-flushed:
		case <-ctx.Done():
		case <-v.s.Context.Done():
		}
		v.mu.Lock()
	}
}

// Changed queues keys that have changed. A read that begins afterwards must find the change.
func (v *invalidator) Changed(ctx context.Context, keys []string) {
	if len(keys) == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.awaitRoom(ctx)
	now := v.clock.Add(1)
	for _, key := range keys {
		v.named.record(key, now)
		if v.cached.has(key) || !v.host.OnlyCached(key) {
			v.queueChanged(key)
		}
	}
	v.flushSoon()
}

// Confirm records that all changes before t have been named.
func (v *invalidator) Confirm(t time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.confirmed, v.cause = t, nil
	v.flushSoon()
}

// Failed records why the follower cannot confirm anything at the moment.
func (v *invalidator) Failed(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cause = err
}

// isFailing reports whether a call of the follower has failed since it last confirmed.
func (v *invalidator) isFailing() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.cause != nil
}

// suspend begins an outage immediately, because the follower has missed changes.
func (v *invalidator) suspend(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.confirmed, v.delivered, v.cause = time.Time{}, time.Time{}, err
	v.suspensions++
	if v.following != nil {
		v.beginOutage()
	}
	v.flushSoon()
}

// Reset names every key that the host holds, and reports whether it has read anything. That does not count at the
// active server, which will clear its caches.
func (v *invalidator) Reset() (used bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.named.recordAll(v.clock.Add(1))
	for _, key := range v.cached.all() {
		v.queueChanged(key)
	}
	v.flushSoon()
	return v.used && !v.ignored()
}

// served records that the host is about to get an answer about a key, from a read that began at the observer's
// clock value since.
func (v *invalidator) served(ctx context.Context, key string, got answer, since uint64) {
	if v.ignored() {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.awaitRoom(ctx)
	v.used = true
	switch {
	case v.named.last(key) > since:
		v.queueChanged(key)
		v.flushSoon()
		return
	case v.standby && got == gotName:
		return
	}
	reloads := v.host.Reloads(key)
	if reloads {
		v.reloaded(key)
	} else if v.following == nil {
		v.queue(key, false) // Not urgent: a host may answer by reading the key again.
	}
	v.cached.add(key, reloads && got != gotNothing)
	for v.cached.size > MaxCachedBytes {
		v.queue(v.cached.evict(), true)
	}
}
