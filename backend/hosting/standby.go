package hosting

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// A standby that serves reads caches them until the active server names their keys. It then reads those keys once, and
// does not look again. So each of its reads must have all acknowledged writes, which no view of a standby can promise,
// and must not fail unnoticed: OpenBao only logs that it could not reload an entity, and keeps honoring the old one.

// standbyReadTimeout bounds a read at such a standby, which cannot stop or change its role in the meantime.
const standbyReadTimeout = 10 * time.Second

// standbyReads is the state of a store whose host may serve reads as a standby.
type standbyReads struct {
	// enabled and obstacle are set by EnableStandbyReads. obstacle says why standbys serve no reads, with the remedy.
	enabled  bool
	obstacle error
	// usesLock is set once the host has shown that this storage has its lock.
	usesLock atomic.Bool
	// reloads makes the host reload its state after a failed read; see Lock.Value.
	reloads    reloads
	empty      emptyFolders
	identities servedIdentities
	// warned is set by the warning about namespaces.
	warned atomic.Bool
}

// EnableStandbyReads decides whether the host's standbys serve reads, and reports the result. hostObstacle is nil if the
// host can invalidate their caches, and otherwise says why not, with the remedy. Call it before any operation.
//
// If they do, the host's adapter must make all reads through Read, and begin a standby's transactions with BeginSnapshot.
func (s *Store) EnableStandbyReads(hostObstacle error) bool {
	switch {
	case !s.stanza.haEnabled:
		s.standby.obstacle = errors.New("ha_enabled is false; set it to true")
	case hostObstacle != nil:
		s.standby.obstacle = hostObstacle
	case !s.capabilities.Has(backend.CanLock | backend.CanFence | backend.CanTransact):
		s.standby.obstacle = errors.New("the storage lacks locks, fences or transactions; use a plugin that has them")
	case s.stanza.standbyReads == standbyReadsOff:
		s.standby.obstacle = errors.New("standby_reads is false; remove it on all servers, and give each disable_standby_reads = true " +
			"until the last one has restarted")
	default:
		s.standby.enabled = true
	}
	return s.standby.enabled
}

// CheckStandbyReads fails with backend.Invalid if the stanza has standby_reads = true, and they are not enabled.
func (s *Store) CheckStandbyReads() error {
	if s.standby.enabled || s.stanza.standbyReads != standbyReadsOn {
		return nil
	}
	if s.standby.obstacle == nil {
		return backend.Errorf(backend.Invalid, "", "the storage stanza: standby_reads: only OpenBao's standby servers can serve reads; remove the key")
	}
	return backend.Errorf(backend.Invalid, "", "the storage stanza: standby_reads: standby servers cannot serve reads, because %w, or remove the key", s.standby.obstacle)
}

// UsesLock reports whether the host has created its lock in this storage. If not, it is still starting, or the store
// cannot tell whether it is active.
func (s *Store) UsesLock() bool { return s.standby.usesLock.Load() }

// IsReadingStandby reports whether standby reads are enabled, and the host knows that it is not active.
func (s *Store) IsReadingStandby() bool { return s.standby.enabled && s.UsesLock() && !s.mayBeActive() }

// mayBeActive reports whether the host has acquired the lock, and has yet to unlock it.
func (s *Store) mayBeActive() bool {
	t := s.term.Load()
	return t != nil && !t.unlocked.Load()
}

// mustBeCurrent reports whether a standby may keep what it reads of a key or prefix until the next change.
func (s *Store) mustBeCurrent(key string) bool {
	return s.IsReadingStandby() && !hostkeys.IsNeededForHealth(key)
}

// Read makes the host's read of a key or prefix, in a transaction or not. At a standby that serves reads, it retries for
// up to ten seconds, whatever the deadline of ctx. If the read still fails, the host reloads its state; see Lock.Value.
func Read[T any](ctx context.Context, s *Store, key string, read func(context.Context) (T, error)) (T, error) {
	if !s.mustBeCurrent(key) {
		return read(ctx)
	}
	if err := canceled(ctx, key); err != nil {
		var none T
		return none, err
	}
	// OpenBao allows two seconds to reload a bucket of entities, with a read for each of them.
	patient, cancel := context.WithTimeout(context.WithoutCancel(ctx), standbyReadTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		if canceled(ctx, key) != nil {
			cancel()
		}
	})
	defer stop()
	began := time.Now()
	v, err := retry(patient, read)
	s.NoteStandbyRead(ctx, key, began, err)
	return v, ForwardConflict(err)
}

// PleaseForward in an error makes an OpenBao standby hand the request to the active server.
const PleaseForward = "please forward to the active node"

// ForwardConflict adds those words if err is the conflict of a transaction.
func ForwardConflict(err error) error {
	if backend.CodeOf(err) != backend.TxnConflict {
		return err
	}
	return fmt.Errorf("%w; %s", err, PleaseForward)
}
