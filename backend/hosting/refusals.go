package hosting

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// A host can use only its own node. If that node refuses writes but renews sessions, nothing else ends the term.

// A holder gives up the lock once its node has refused all writes for refusalPatience, and at least minRefusals.
const (
	refusalPatience = 10 * time.Second
	minRefusals     = 3
)

// refusals counts the writes that the server's own node has refused since it last stored a value.
type refusals struct {
	mu    sync.Mutex
	count int
	since time.Time
}

// record notes the result of an attempt, and reports whether the node keeps refusing. It then starts over.
func (r *refusals) record(ops []backend.TxnOp, err error) (persistent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return op.Verb == backend.VerbSet }) {
		r.count = 0 // A deletion proves nothing, because a full disk takes it.
	}
	if !isLocalFailure(err) {
		return false
	}
	if r.count == 0 {
		r.since = time.Now()
	}
	r.count++
	if r.count < minRefusals || time.Since(r.since) < refusalPatience {
		return false
	}
	r.count = 0
	return true
}

// isLocalFailure reports whether another node might have accepted a write. An error that counts the key's owners
// is about the ring. Every server would get it, and a successor could not even finish its takeover.
func isLocalFailure(err error) bool {
	var e *backend.Error
	if !errors.As(err, &e) || e.Owners > 0 {
		return false
	}
	return e.Code == backend.NotReady || e.Code == backend.Internal
}

// yield gives up the lock if another server is likely to do better. Otherwise, the holder goes on serving reads.
func (s *Store) yield(t *term, cause error) {
	better, _ := withBackend(t.ctx, s, "", func(ctx context.Context, b backend.Backend) (bool, error) {
		return standsOut(ctx, b) && hasStandby(ctx, b, t.held), nil
	})
	if !better || t.over() {
		return
	}
	s.log.Error("giving up the lock, because this server's node keeps refusing writes", "error", cause)
	s.endTerm(t)
	s.abandonLock(t.held)
}

// standsOut reports whether a node's status confirms that it is worse off than some others. Overload looks local at
// every node at once. A storage without a status is taken at its word.
func standsOut(ctx context.Context, b backend.Backend) bool {
	admin, ok := b.(ringadmin.Admin)
	if !ok {
		return true
	}
	status, err := admin.Status(ctx)
	if err != nil {
		return false
	}
	var unhealthy []ringadmin.MemberCondition
	if status.Unhealthy != nil {
		isFull := func(m ringadmin.MemberCondition) bool { return m.Condition == "full" } // It writes to the other members.
		unhealthy = slices.DeleteFunc(slices.Clone(*status.Unhealthy), isFull)
	}
	named := slices.ContainsFunc(unhealthy, func(m ringadmin.MemberCondition) bool { return m.Name == status.Name })
	return (named || status.State != "serving") && len(unhealthy) < status.Members
}

// hasStandby reports whether another server is known to wait for a lock.
func hasStandby(ctx context.Context, b backend.Backend, held backend.Lock) bool {
	keeper, ok := b.(backend.Sessions)
	if !ok {
		return false
	}
	sessions, _ := keeper.Sessions(ctx) // After an error, none is known.
	return slices.ContainsFunc(sessions, func(s *backend.Session) bool { return s.Name == sessionName && s.ID != held.Session() })
}
