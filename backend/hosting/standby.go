package hosting

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
)

const (
	// readProbeInterval is the time between two of the reads on which Standby.CanForward is based, and
	// readProbeTimeout bounds each of them.
	readProbeInterval = 500 * time.Millisecond
	readProbeTimeout  = 2 * time.Second
)

// StandbyReads reports whether the host should let its standbys serve reads. That is so only if the stanza sets
// standby_reads = true, which is deprecated. The first call then logs a warning.
func (s *Store) StandbyReads() bool {
	if s.stanza.standbyReads {
		s.standbyReadsOnce.Do(func() {
			s.log.Warn("standby_reads = true is deprecated: standbys can honor rights that were taken away, and refuse " +
				"valid writes; remove the key from the storage stanza, so that they forward all requests")
		})
	}
	return s.stanza.standbyReads
}

// DefaultToForwarding has no effect.
//
// Deprecated: Standbys forward requests by default.
func (s *Store) DefaultToForwarding(reason string) {}

// StandbyOptions describes a host to FollowAsStandby.
type StandbyOptions struct {
	// Changed and Unverified are the arguments of FollowOutages. Both are required.
	Changed, Unverified func(keys ...string)
	// Reloads reports whether the host keeps a key in memory permanently, and reads it whenever it is named.
	// After a change, such a key is named every second, up to 16 times, until the host has read it. It is not
	// named because of an outage, or to save memory. Nil means false.
	Reloads func(key string) bool
	// OnlyCached reports whether a change of a key matters only if the host has read that key. Otherwise, such a
	// key is not named. Nil means false.
	OnlyCached func(key string) bool
	// Authorizes reports whether a key that the host reloads can grant access. If the host has not read it five
	// seconds after a change, an outage begins. It lasts until the read, or for a key under namespaces/ until
	// the last reminder. Nil means false.
	Authorizes func(key string) bool
}

// A Standby follows the changes for a server that answers requests while another one is active.
type Standby struct {
	v *invalidator
	// canForward is set if an outage has begun or is near, and the last read that probed the storage succeeded.
	canForward atomic.Bool
}

// FollowAsStandby is FollowOutages for a host that caches no listings, and that ignores invalidations while
// the lock that it has registered is held. The host must clear its caches when it stops being active.
//
// It implies ReadLocally. A standby reads snapshots of the mirror too, and is told of a key once they show its
// change. They lag behind the active server by a fraction of a second. The lack of a change feed counts as an
// outage. FollowAsStandby waits for more than five seconds only while a storage that answers reads is being
// copied, and names all keys later if the host has read before its first snapshot.
//
// The host may queue the keys that it is given. It is assumed to drop 4,000 of them per second, and the
// resulting backlog counts towards the five seconds after which an outage begins.
func (s *Store) FollowAsStandby(opts StandbyOptions) *Standby {
	v := newInvalidator(s, opts, true)
	b := &Standby{v: v}
	s.addInvalidator(v)
	s.ReadLocally()
	m := s.mirror.Load()
	m.Follow(standbys{s})
	s.spawn(b.probeReads)
	for {
		loaded := m.Loaded() || s.stanza.mirrorMemory == 0
		ctx, cancel := context.WithTimeout(s.closeCtx, maxLag)
		started := v.awaitStart(ctx)
		cancel()
		if started || s.closeCtx.Err() != nil || loaded || !b.CanForward() || v.isFailing() {
			return b
		}
	}
}

// CanForward reports whether the storage answers reads in spite of an outage. The host can then look up the
// active server and forward a request that Get has refused. Otherwise, that lookup would only time out.
func (b *Standby) CanForward() bool { return b.canForward.Load() }

// probeReads keeps canForward up to date until ctx ends. It reads only during an outage and just before one, so
// that the first refused requests are forwarded too.
func (b *Standby) probeReads(ctx context.Context) {
	for ; ctx.Err() == nil; _ = sleep.For(ctx, readProbeInterval) {
		if b.v.currentFor(2*readProbeInterval) || b.v.ignored() {
			b.canForward.Store(false)
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, readProbeTimeout)
		_, err := b.v.s.get(bounded, probePrefix+"key")
		cancel()
		b.canForward.Store(err == nil)
	}
}

// Get is Store.Get on behalf of a client's request. Unless this server is active, it fails with NotReady
// during an outage, because the rest of what the host knows may be out of date. A read that is under way when
// an outage begins fails too, so that it holds no lock that the host needs to drop keys from its cache.
func (b *Standby) Get(ctx context.Context, key string) (*backend.Entry, error) {
	v := b.v
	if v.ignored() {
		return v.s.Get(ctx, key)
	}
	following, ok := v.current()
	if !ok {
		return nil, b.refusal()
	}
	bounded, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(following, cancel)()
	e, err := v.s.Get(bounded, key)
	if err != nil && following.Err() != nil {
		return nil, b.refusal()
	}
	return e, err
}

// Check returns the error with which Get would refuse a client's request, or nil. Call it before a listing or a
// transaction.
func (b *Standby) Check() error {
	if _, ok := b.v.current(); !ok && !b.v.ignored() {
		return b.refusal()
	}
	return nil
}

// CatchUp waits up to a second for the changes that were made before the call, if no active server keeps this
// standby up to date. That is so during an initialization, an import or a failover, and while the active server
// runs version 0.3.0. It reports whether it has waited.
func (b *Standby) CatchUp(ctx context.Context) bool {
	if _, ok := b.v.current(); !ok || !b.v.s.mirror.Load().Unled() {
		return false
	}
	b.v.s.catchUp(ctx)
	return true
}

// refusal returns the error of Get. Clients see it before they are authenticated, so it has no details.
func (b *Standby) refusal() error {
	return backend.Errorf(backend.NotReady, "", "this standby cannot tell whether its data is current; send the request to another server, and see this server's log")
}

// isActive reports whether the lock that the host has registered is held.
func (s *Store) isActive() bool {
	s.writes.mu.Lock()
	defer s.writes.mu.Unlock()
	return s.writes.active != nil && s.writes.active.believedHeld()
}

// standbys passes the mirror's reports on to each call of FollowAsStandby.
type standbys struct{ s *Store }

func (l standbys) each(f func(*invalidator)) {
	for _, v := range l.s.invalidators() {
		if v.standby {
			f(v)
		}
	}
}

func (l standbys) Changed(ctx context.Context, keys []string) {
	l.each(func(v *invalidator) { v.Changed(ctx, keys) })
}

func (l standbys) Reset() (used bool) {
	l.each(func(v *invalidator) { used = v.Reset() || used })
	return used
}

func (l standbys) Confirm(t time.Time) { l.each(func(v *invalidator) { v.Confirm(t) }) }

func (l standbys) Failed(err error) { l.each(func(v *invalidator) { v.Failed(err) }) }
