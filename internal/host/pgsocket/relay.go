package pgsocket

import (
	"context"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// The agent of the active server answers the reads of standbys as it answers those of its own server; see standby.go.

const (
	// maxRelayedNames keeps a reply within a message of the mesh, even with the longest keys.
	maxRelayedNames = 4096
	// snapshotIdleTime is how long a standby's snapshot is kept without a read, and maxSnapshots how many are kept.
	// A standby has 64 transactions at most by default, and names those that have ended with its next read.
	snapshotIdleTime = 30 * time.Second
	maxSnapshots     = 4096
)

var (
	errNotActive  = backend.Errorf(backend.LockLost, "", "its server is no longer active")
	errNoSnapshot = backend.Errorf(backend.TxnConflict, "", "the transaction was idle for %v", snapshotIdleTime)
	errNoMoreRoom = backend.Errorf(backend.TxnConflict, "", "standby servers have %d open transactions", maxSnapshots)
)

// readStore reads from the host's Store, in a transaction unless that is nil.
func (h *host) readStore(ctx context.Context, tx *hosting.Tx, read extension.StandbyRead) (*extension.StandbyReply, error) {
	reply := &extension.StandbyReply{}
	var e *backend.Entry
	var err error
	switch {
	case read.List && tx == nil:
		reply.Names, err = h.store.List(ctx, read.Key, read.After, read.Limit)
	case read.List:
		var r *backend.ListResult
		r, err = tx.List(ctx, hosting.Query(read.Key, read.After, read.Limit))
		if err == nil {
			reply.Names = hosting.Names(r, read.Key)
		}
	case tx == nil:
		e, err = h.store.Get(ctx, read.Key)
	default:
		e, err = tx.Get(ctx, read.Key)
	}
	if e != nil {
		reply.Found, reply.Value = true, e.Value
	}
	return reply, h.store.IgnoreLongKey(read.Key, err)
}

// answerStandby is the function of extension.StandbyRelay.AnswerStandbys.
func (s *Server) answerStandby(ctx context.Context, read *extension.StandbyRead) *extension.StandbyReply {
	s.mu.Lock()
	h := s.host
	s.mu.Unlock()
	reply, err := h.readForStandby(ctx, *read)
	if err != nil {
		return &extension.StandbyReply{Code: backend.CodeOf(err), Message: err.Error()}
	}
	return reply
}

// readForStandby reads what the host would. That may be nil.
func (h *host) readForStandby(ctx context.Context, read extension.StandbyRead) (*extension.StandbyReply, error) {
	if h == nil || !h.store.Leads(read.Session) {
		return nil, errNotActive
	}
	h.snapshots.release(read.Ended...)
	if holds(relayAfterAnswer) {
		h.awaitAnswered() // The host may have announced such a write already.
	}
	tx, err := h.snapshots.find(h.store, read)
	if err != nil {
		return nil, err
	}
	isCut := read.List && (read.Limit <= 0 || read.Limit > maxRelayedNames)
	if isCut {
		read.Limit = maxRelayedNames
	}
	reply, err := h.readStore(ctx, tx, read)
	if !h.store.Leads(read.Session) { // The Store may have read a successor's write from the ring.
		return nil, errNotActive
	}
	reply.More = isCut && len(reply.Names) == maxRelayedNames
	return reply, err
}

// snapshots holds the transactions of standbys. It is safe for concurrent use.
type snapshots struct {
	mu   sync.Mutex
	byID map[uint64]snapshot
}

type snapshot struct {
	tx   *hosting.Tx
	idle *time.Timer
}

// find returns the transaction of a read, or nil if it has none.
func (s *snapshots) find(store *hosting.Store, read extension.StandbyRead) (*hosting.Tx, error) {
	if read.Tx == 0 {
		return nil, nil
	}
	if read.Begins {
		s.release(read.Tx) // An earlier attempt may have begun it in another term.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	found, ok := s.byID[read.Tx]
	switch {
	case ok:
		found.idle.Reset(snapshotIdleTime)
	case !read.Begins:
		return nil, errNoSnapshot
	case len(s.byID) == maxSnapshots:
		return nil, errNoMoreRoom
	default:
		// Without a mirror, a read-only transaction would form a snapshot only together with the host's own locks.
		found = snapshot{store.BeginSnapshot(false), time.AfterFunc(snapshotIdleTime, func() { s.release(read.Tx) })}
		s.byID[read.Tx] = found
	}
	return found.tx, nil
}

func (s *snapshots) release(ids ...uint64) {
	for _, id := range ids {
		s.mu.Lock()
		found, ok := s.byID[id]
		delete(s.byID, id)
		s.mu.Unlock()
		if ok {
			found.idle.Stop()
			_ = found.tx.Rollback(context.Background()) // It has written nothing.
		}
	}
}
