package hosting

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// maxPendingBytes bounds the keys that are queued for invalidation. Whoever finds the queue full waits
	// until it has been handed to the host.
	maxPendingBytes = 8 << 20
	// pendingOverhead is what a queued key costs besides its bytes.
	pendingOverhead = 64
	// flushInterval is the time between two flushes of the keys that are not urgent.
	flushInterval = time.Second
	// firstNudge is the delay of the first call without keys that follows a call with keys; see run.
	firstNudge = 5 * time.Millisecond
	// maxReminders is how often a changed key is named if the host should reload it but does not. One
	// reminder is needed for each level of namespaces that OpenBao has yet to load.
	maxReminders = 16
	// invalidationCost is how long a standby is assumed to need for each key. OpenBao queues the keys without
	// a limit, and does not tell when it has dropped them.
	invalidationCost = 250 * time.Microsecond
	// maxBacklog is the most work that a standby may have left when an outage ends.
	maxBacklog = time.Second
	// outageLogInterval is the time between two log entries about an outage.
	outageLogInterval = time.Minute
)

// errBehind is the cause of an outage in which no call has failed.
var errBehind = errors.New("the storage does not answer in time, or keys change faster than this server can follow")

// An invalidator tells a host which keys to drop from its caches. A follower gives it the changed keys, and
// confirms up to which time it has named them all. The store gives it the keys that the host reads.
//
// If the last confirmed time is more than maxLag ago, an outage begins: the invalidator names everything that
// the host may have cached, and then whatever it reads. One goroutine makes all calls to the host, and it
// never waits for the storage.
type invalidator struct {
	s    *Store
	host StandbyOptions
	// standby is set if the host behaves as FollowAsStandby describes.
	standby bool
	// wake asks run to flush before its next tick.
	wake chan struct{}
	// started is closed after the first confirmation.
	started chan struct{}

	mu sync.Mutex
	// pending are the queued keys: true if the key may have changed, false if it is merely unverified. size
	// is their cost in bytes, and flushed is closed when pending is emptied.
	pending map[string]bool
	size    int
	flushed chan struct{}
	// cached are the keys that the host may hold, and used is set once the host has read anything.
	cached keySet
	used   bool
	// named records when keys were last named, in order to detect reads that were under way at the time.
	named namings
	// outdated, if not nil, is another test for a version that the host is about to get; see rescan.go.
	outdated func(key string, version uint64) bool
	// reminders counts how often each key that the host has yet to reload will still be named.
	reminders map[string]int

	// The changes before confirmed have been queued, and those before delivered have been given to the host
	// and are not part of its backlog.
	// Both are reset by suspend, which also counts suspensions.
	confirmed, delivered time.Time
	suspensions          int
	// busyUntil is when the host should have dropped all keys that it was given; see invalidationCost.
	busyUntil time.Time
	// following is nil during an outage, and unfollow cancels it when one begins.
	following context.Context
	unfollow  context.CancelFunc
	// cause is the follower's last error since it confirmed. outageBegan and logged are when the outage began
	// and when it was last logged.
	cause               error
	outageBegan, logged time.Time
}

func newInvalidator(s *Store, host StandbyOptions, standby bool) *invalidator {
	never := func(string) bool { return false }
	if host.Reloads == nil {
		host.Reloads = never
	}
	if host.OnlyCached == nil {
		host.OnlyCached = never
	}
	return &invalidator{
		s: s, host: host, standby: standby, wake: make(chan struct{}, 1), started: make(chan struct{}),
		pending: map[string]bool{}, flushed: make(chan struct{}), reminders: map[string]int{},
		cached: newKeySet(), named: newNamings(), outageBegan: time.Now(),
	}
}

// ignored reports whether the host ignores invalidations at the moment, because it is the active server.
func (v *invalidator) ignored() bool { return v.standby && v.s.isActive() }

// current reports whether the host may rely on its caches. If so, following ends when an outage begins.
func (v *invalidator) current() (following context.Context, ok bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.following, v.following != nil && lag(v.delivered) < maxLag // After a pause of the process, run may not have noticed yet.
}

// backlog returns how long the host is assumed to need for the keys that it was given. The caller holds v.mu.
func (v *invalidator) backlog() time.Duration { return max(0, time.Until(v.busyUntil)) }

// awaitBacklog waits until the host should be ready for more keys, or until ctx ends.
func (v *invalidator) awaitBacklog(ctx context.Context) {
	v.mu.Lock()
	backlog := v.backlog()
	v.mu.Unlock()
	sleep(ctx, backlog-maxBacklog)
}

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
// has not started yet. So a standby also gets calls without keys, at intervals that grow to flushInterval.
func (v *invalidator) run(ctx context.Context) {
	tick, expiry, nudge := time.NewTicker(flushInterval), time.NewTimer(maxLag), time.NewTimer(flushInterval)
	defer tick.Stop()
	defer expiry.Stop()
	defer nudge.Stop()
	for delay := flushInterval; ; {
		select {
		case <-v.wake:
		case <-expiry.C:
		case <-tick.C:
			v.remind()
		case <-nudge.C:
			if v.standby {
				v.host.Changed()
				delay = min(2*delay, flushInterval)
				nudge.Reset(delay)
			}
			continue
		case <-ctx.Done():
			return
		}
		called, left := v.flush()
		if called {
			delay = firstNudge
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
	if v.following != nil && lag(v.confirmed) >= maxLag-v.backlog() {
		v.beginOutage()
	}
	pending, confirmed, suspensions := v.pending, v.confirmed, v.suspensions
	if len(pending) > 0 {
		v.pending, v.size = map[string]bool{}, 0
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
	if queues {
		v.busyUntil = time.Now().Add(v.backlog() + time.Duration(len(pending))*invalidationCost)
	}
	if suspensions == v.suspensions {
		v.delivered = confirmed.Add(-v.backlog())
	}
	left = maxLag - lag(v.delivered)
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

// lag returns the time since t. The monotonic clock stands still while the machine is suspended, and the
// wall clock can be set back, so lag uses whichever has advanced more.
func lag(t time.Time) time.Duration {
	now := time.Now()
	return max(now.Sub(t), now.Round(0).Sub(t))
}

// beginOutage queues everything that the host may have cached. The keys stay in v.cached, because the host
// need not drop them. The caller holds v.mu.
func (v *invalidator) beginOutage() {
	v.unfollow()
	v.following, v.outageBegan, v.logged = nil, time.Now(), time.Now()
	for key := range v.cached.evictable() {
		v.queue(key, false)
	}
	v.s.log.Warn("standby_reads: cannot tell which keys have changed; cached keys are invalidated until this server has caught up", "error", v.outageCause())
}

// endOutage lets the host rely on its caches. The caller holds v.mu.
func (v *invalidator) endOutage() {
	v.following, v.unfollow = context.WithCancel(context.Background())
	if !v.logged.IsZero() {
		v.s.log.Info("standby_reads: this server has caught up with the changes", "after", time.Since(v.outageBegan).Round(time.Millisecond))
	}
	select {
	case <-v.started:
	default:
		close(v.started)
	}
}

// logOutage logs an outage that continues, or a start that takes long. The caller holds v.mu.
func (v *invalidator) logOutage() {
	log, since := v.s.log.Error, time.Since(v.outageBegan)
	switch {
	case v.logged.IsZero() && since >= maxLag && v.cause == nil:
		v.logged = time.Now()
		v.s.log.Info("standby_reads: waiting for the first cursor of the change feed, which takes longer the more keys there are")
		return
	case v.logged.IsZero() && since >= maxLag:
		log = v.s.log.Warn
	case v.logged.IsZero(), time.Since(v.logged) < outageLogInterval:
		return
	}
	v.logged = time.Now()
	log("standby_reads: still cannot tell which keys have changed; retrying", "failing_for", since.Round(time.Second), "error", v.outageCause())
}

// outageCause returns the reason for the current outage. The caller holds v.mu.
func (v *invalidator) outageCause() error {
	if v.cause == nil {
		return errBehind
	}
	return v.cause
}

// remind queues the keys that the host should have reloaded by now.
func (v *invalidator) remind() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.following == nil { // The reload would fail.
		return
	}
	for key, left := range v.reminders {
		if left < maxReminders { // Otherwise, the key may have been named just now.
			v.queue(key, true)
		}
		if v.reminders[key]--; left == 1 {
			delete(v.reminders, key)
		}
	}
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
	v.cached.remove(key)
	if v.host.Reloads(key) && !v.ignored() {
		v.reminders[key] = maxReminders
	}
}

// awaitRoom waits until the queue is below its limit. If the host does not drain it in time, the caller
// exceeds the limit rather than lose a key. The caller holds v.mu, which awaitRoom releases while it waits.
func (v *invalidator) awaitRoom(ctx context.Context) {
	if v.size < maxPendingBytes {
		return
	}
	ctx, cancel := v.s.withTimeout(ctx)
	defer cancel()
	for v.size >= maxPendingBytes && ctx.Err() == nil && v.s.closeCtx.Err() == nil {
		flushed := v.flushed
		v.mu.Unlock()
		v.flushSoon()
		select {
		case <-flushed:
		case <-ctx.Done():
		case <-v.s.closeCtx.Done():
		}
		v.mu.Lock()
	}
}

// name queues keys that have changed. A read that begins afterwards must find the change.
func (v *invalidator) name(ctx context.Context, keys []string) {
	if len(keys) == 0 {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.awaitRoom(ctx)
	now := v.s.clock.Add(1)
	for _, key := range keys {
		v.named.record(key, now)
		v.queueChanged(key)
	}
	v.flushSoon()
}

// confirm records that all changes before t have been named.
func (v *invalidator) confirm(t time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.confirmed, v.cause = t, nil
	v.flushSoon()
}

// failed records why the follower cannot confirm anything at the moment.
func (v *invalidator) failed(err error) {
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

// startOver names every key that may have changed while the follower had no cursor: those that the host
// holds, and those that exist, since the host learns of some new keys only when they are named.
func (v *invalidator) startOver(ctx context.Context) error {
	v.mu.Lock()
	v.named.recordAll(v.s.clock.Add(1))
	for _, key := range v.cached.all() {
		v.queueChanged(key)
	}
	used := v.used
	v.mu.Unlock()
	v.flushSoon()
	if !used || v.ignored() {
		return nil
	}
	v.s.log.Warn("standby_reads: changes were missed; invalidating all keys")
	for q := (backend.ListQuery{Limit: backend.PageSize}); ; {
		r, err := v.s.Snapshot(ctx, q)
		if err != nil {
			return err
		}
		v.name(ctx, slices.DeleteFunc(r.Names(), v.host.OnlyCached))
		if !r.More || len(r.Items) == 0 || v.ignored() {
			return nil
		}
		v.awaitBacklog(ctx)
		q.After = r.Items[len(r.Items)-1].Name
	}
}

// served records that the host is about to get a version of a key, from a read that began at the store's
// clock value since.
func (v *invalidator) served(ctx context.Context, key string, version, since uint64) {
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
	case v.outdated != nil && v.outdated(key, version):
		v.queueChanged(key) // Not urgent: a reload may differ from the last scan too.
		return
	case v.standby && version == listed:
		return
	}
	reloads := v.host.Reloads(key)
	if reloads {
		delete(v.reminders, key)
	} else if v.following == nil {
		v.queue(key, false) // Not urgent: a host may answer by reading the key again.
	}
	v.cached.add(key, reloads && version != missing)
	for v.cached.size > maxCachedBytes {
		v.queue(v.cached.evict(), true)
	}
}
