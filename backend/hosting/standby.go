package hosting

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/invalidation"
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
	s       *Store
	standby *invalidation.Standby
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
	s.ReadLocally()
	m := s.mirror.Load()
	loaded := func() bool { return m.Loaded() || s.stanza.mirrorMemory == 0 }
	return &Standby{s, s.observe().FollowAsStandby(invalidation.Host(opts), m, loaded)}
}

// CanForward reports whether the storage answers reads in spite of an outage. The host can then look up the
// active server and forward a request that Get has refused. Otherwise, that lookup would only time out.
func (b *Standby) CanForward() bool { return b.standby.CanForward() }

// Get is Store.Get on behalf of a client's request. Unless this server is active, it fails with NotReady
// during an outage, because the rest of what the host knows may be out of date. A read that is under way when
// an outage begins fails too, so that it holds no lock that the host needs to drop keys from its cache.
func (b *Standby) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return b.standby.Get(ctx, key, b.s.Get)
}

// Check returns the error with which Get would refuse a client's request, or nil. Call it before a listing or a
// transaction.
func (b *Standby) Check() error { return b.standby.Check() }

// CatchUp waits up to a second for the changes that were made before the call, if no active server keeps this
// standby up to date. That is so during an initialization, an import or a failover, and while the active server
// runs version 0.3.0. It reports whether it has waited.
func (b *Standby) CatchUp(ctx context.Context) bool {
	if !b.standby.IsCurrent() || !b.s.mirror.Load().Unled() {
		return false
	}
	b.s.catchUp(ctx)
	return true
}

// isActive reports whether the lock that the host has registered is held.
func (s *Store) isActive() bool {
	s.writes.mu.Lock()
	defer s.writes.mu.Unlock()
	return s.writes.active != nil && s.writes.active.believedHeld()
}
