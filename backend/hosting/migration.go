package hosting

import (
	"context"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/chanlock"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// At its destination, operator migrate only puts keys: in their order, about ten at a time. It neither deletes what the
// source lacks nor says when it is done. So the Store refuses a destination that is in use, and keeps a mark in it from
// before the first key until after the last. Any other host reads something before it writes the keys of a server.

// A migrationState says how a host's migration has begun. It changes once.
type migrationState int

const (
	// notMigrating: the host has put no key of a server.
	notMigrating migrationState = iota
	// copyingAll: the destination was empty.
	copyingAll
	// resuming: the destination had the mark and the keyring. The host may only put the keys after core/, as with -start.
	// If it begins earlier, it repeats the migration, and the source may have changed since.
	resuming
)

// A migration tracks the puts of operator migrate. The zero value is ready to use.
type migration struct {
	// ruledOut is set once the host has read something, or asked for a lock.
	ruledOut atomic.Bool

	mu    chanlock.Mutex
	state migrationState
	// marked is set while the storage has the mark, and the others once it has the keyring and hostkeys.LastKey.
	marked, hasKeyring, reachedEnd bool
	inFlight                       int
	// failure is the first error after the migration has begun. The mark then stays.
	failure error
}

func (m *migration) ruleOut() { m.ruledOut.CompareAndSwap(false, true) }

// isMigrated reports whether a put of a key comes from operator migrate at its destination.
func (s *Store) isMigrated(key string) bool {
	if s.migration.ruledOut.Load() || s.mirror.Load() == nil || key == hostkeys.Migration {
		return false
	}
	return hostkeys.IsServerKey(key)
}

// migrateKey is writeKey for operator migrate. It logs an error too, because the command often reports only that it
// was canceled.
func (s *Store) migrateKey(ctx context.Context, op backend.TxnOp) error {
	err := s.beginMigratedKey(ctx, op.Key)
	if err == nil {
		err = s.endMigratedKey(ctx, op.Key, s.writeKey(ctx, op))
	}
	if err != nil && ctx.Err() == nil {
		s.log.Error("operator migrate has failed to copy a key", "key", op.Key, "error", err)
	}
	return err
}

func (s *Store) beginMigratedKey(ctx context.Context, key string) (err error) {
	m := &s.migration
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.state == notMigrating {
		m.state, err = s.inspectDestination(ctx, key)
		if err != nil {
			return err
		}
		m.marked = m.state == resuming
		m.hasKeyring = m.state == resuming
	}
	if m.state == resuming && (key < hostkeys.Core || strings.HasPrefix(key, hostkeys.Core)) {
		m.failure = errUsedDestination(key)
	}
	if m.failure == nil && !m.marked {
		m.failure = s.Put(ctx, hostkeys.Migration, hostkeys.DestinationMark(time.Now()), false)
		m.marked = true
	}
	if m.failure == nil {
		m.inFlight++
	}
	return m.failure
}

// endMigratedKey records the result of a put, and returns what the host should get. The command exits as soon as its
// last put returns, so that one removes the mark.
func (s *Store) endMigratedKey(ctx context.Context, key string, result error) error {
	m := &s.migration
	m.mu.Lock()
	defer m.mu.Unlock()
	m.inFlight--
	m.hasKeyring = m.hasKeyring || key == hostkeys.Keyring
	m.reachedEnd = m.reachedEnd || key == hostkeys.LastKey
	if m.failure == nil {
		m.failure = result
	}
	if m.failure != nil || !m.hasKeyring || !m.reachedEnd || m.inFlight > 0 {
		return result
	}
	m.marked = false
	return s.Delete(ctx, hostkeys.Migration, false)
}

// inspectDestination returns the state in which a migration begins, or the error of its put of key.
func (s *Store) inspectDestination(ctx context.Context, key string) (migrationState, error) {
	if err := s.checkNoOtherHolder(ctx, key); err != nil { // Nobody should be told to empty a live cluster.
		return notMigrating, s.hostError(key, err)
	}
	used, err := hostkeys.HasServerData(ctx, s.list)
	if err != nil {
		return notMigrating, err
	}
	if !used {
		return copyingAll, nil
	}
	mark, err := s.get(ctx, hostkeys.Migration)
	if err != nil {
		return notMigrating, err
	}
	keyring, err := s.get(ctx, hostkeys.Keyring)
	if err != nil {
		return notMigrating, err
	}
	if mark == nil || keyring == nil || !hostkeys.IsDestinationMark(mark.Value) {
		return notMigrating, errUsedDestination(key)
	}
	return resuming, nil
}

func errUsedDestination(key string) error {
	return backend.Errorf(backend.Conflict, key, "%w", hostkeys.ErrUsedDestination)
}
