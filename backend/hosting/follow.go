package hosting

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/invalidation"
)

// Follow calls changed with the keys that a host must drop from its caches: those that anybody has changed,
// created or deleted, and those of which this store has returned a version that no longer exists. It misses
// none. It may name a key that has not changed, or no key at all.
//
// If Follow has been unable to tell what changed for five seconds, it names every key that the host has
// read or written, and then every key that the host reads, until it has caught up. For that purpose it
// remembers up to 32 MiB of key names, and names the oldest when it has to forget them. If the storage no
// longer knows what changed in the meantime, Follow also names every key that exists.
//
// The host must not cache what it read before the call. A key may be named as soon as a read of it returns,
// so the host must hold the same lock to read and cache a key as to drop it.
//
// Follow returns once it cannot miss a change, or when the store is closed, and continues in the
// background. It uses the storage's change feed. While the storage has none, Follow keeps the names of all
// keys in memory, and names them all after each change, at most once a second.
//
// Deprecated: Use [Store.FollowAsStandby], or [Store.ReadLocally] in place of a cache.
func (s *Store) Follow(changed func(keys ...string)) { s.FollowOutages(changed, changed) }

// FollowOutages is Follow for a host that treats an outage differently from a change. Keys that are named
// only because Follow cannot tell what changed go to unverified. If one of them turns out to have changed,
// it also goes to changed. The two are never called concurrently.
//
// Deprecated: Use [Store.FollowAsStandby], or [Store.ReadLocally] in place of a cache.
func (s *Store) FollowOutages(changed, unverified func(keys ...string)) {
	s.observe().Follow(changed, unverified)
}

// observe returns the store's observer, which the first call creates.
func (s *Store) observe() *invalidation.Observer {
	s.observer.CompareAndSwap(nil, invalidation.New(&invalidation.Store{
		Get: s.get, List: s.list, Changes: s.changes, Watch: s.watch, IsActive: s.isActive,
		Context: s.closeCtx, Go: s.spawn, WithTimeout: s.withTimeout, Log: s.log,
	}))
	return s.observer.Load()
}

// watch waits for any change of a storage that has no change feed.
func (s *Store) watch(ctx context.Context, after uint64) (uint64, error) {
	return withBackend(ctx, s, "", func(ctx context.Context, b backend.Backend) (uint64, error) {
		if !backend.CapabilitiesOf(b).Has(backend.CanWatch) {
			return 0, backend.Errorf(backend.Unsupported, "", "the storage has neither a change feed nor watches")
		}
		return b.(backend.Watcher).Watch(ctx, backend.WatchQuery{After: after})
	})
}

// Reads tells Follow what the host gets from reads that began after a call to BeginReads. Follow names a key
// again if it has named it since then, because the host may be getting the older version.
//
// The methods of Store and Tx do that themselves, except for Snapshot. A caller needs Reads only when it answers
// from a Snapshot or from an entry that it read earlier.
//
// Deprecated: Answer every read through [Store] or a [Tx], which record what the host gets.
type Reads struct {
	s     *Store
	since uint64
}

// BeginReads marks the start of one or more reads.
//
// Deprecated: Answer every read through [Store] or a [Tx], which record what the host gets.
func (s *Store) BeginReads() Reads { return Reads{s, s.observer.Load().Now()} }

// ServedEntry records that the host gets e for key; e is nil if the key is missing.
//
// Deprecated: Use [Store.Get] or [Tx.Get], which record the entry.
func (r Reads) ServedEntry(ctx context.Context, key string, e *backend.Entry) {
	r.s.observer.Load().ServedEntry(ctx, r.since, key, e)
}

// ServedNames is ServedEntry for a listing, whose names are relative to prefix. Folders are skipped: they
// are not keys, and a host learns what is in one by listing it.
//
// Deprecated: Use [Store.List] or [Tx.List], which record the names.
func (r Reads) ServedNames(ctx context.Context, prefix string, names []string) {
	r.s.observer.Load().ServedNames(ctx, r.since, prefix, names)
}
