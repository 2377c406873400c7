package hosting

import (
	"cmp"
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// OpenBao acts on some puts of a transaction before it commits: it caches a key, or changes a database's password. It
// handles an error of the put, but not one of the commit. So full disks fail the put, and a failed commit ends the term.

// checkRoom fails the first such put of a transaction if full disks would refuse it. For a later one it would be too late.
func (t *Tx) checkRoom(key string, size int) error {
	actsOnIt := hostkeys.IsAppliedEarly(key, true) || hostkeys.IsWAL(key)
	if !actsOnIt || t.foundRoom.Load() {
		return nil
	}
	full, _ := withBackend(t.s.closeCtx, t.s, key, lacksRoom) // In doubt, the commit decides.
	if full && t.grows(key, size) {
		return backend.Errorf(backend.NotReady, key, "too few members have room for new data, because their disks are nearly full; "+
			"nothing was changed. Delete keys, or enlarge the disks")
	}
	t.foundRoom.Store(true)
	return nil
}

// grows reports whether a put is known to need room. One that does not must pass: OpenBao does not undo all changes to
// an existing key, such as a trim, when the put fails.
func (t *Tx) grows(key string, size int) bool {
	old, err := t.Get(t.s.closeCtx, key)
	return err == nil && outgrows(old, size)
}

// lacksRoom reports whether full disks may leave a key without a quorum that takes new data.
func lacksRoom(ctx context.Context, b backend.Backend) (bool, error) {
	admin, ok := b.(ringadmin.Admin)
	if !ok {
		return false, nil
	}
	status, err := admin.Status(ctx)
	if err != nil || status.Unhealthy == nil {
		return false, err
	}
	full := 0
	for _, m := range *status.Unhealthy {
		if m.Condition == "full" {
			full++
		}
	}
	if full == 0 {
		return false, nil
	}
	ring, err := admin.Ring(ctx)
	if err != nil {
		return false, err
	}
	copies := cmp.Or(status.Copies, min(ring.Replicas, status.Members))
	down := status.Members - status.Alive
	return 2*(full+down) >= copies, nil
}

// yieldIfApplied gives up the lock after a failed commit that the host may act on anyway, so that it encrypts nothing
// with a key that exists only in its memory. A conflict is left to the host, as on Raft storage. The term may be nil.
func (s *Store) yieldIfApplied(t *term, writes *txWrites, cause error) {
	if t == nil || t.over() || backend.CodeOf(cause) == backend.TxnConflict {
		return
	}
	for key := range writes.latest {
		if hostkeys.IsAppliedEarly(key, true) {
			s.giveUp(t, "this server may be using a key or setting that has not been stored", "key", key, "error", cause)
			return
		}
	}
}
