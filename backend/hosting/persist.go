package hosting

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/diskspace"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/host/mirror"
)

// Hosts do not recover from every failed write: one that has failed to store a revocation answers the next attempt with
// success. So the active server repeats a refused write, and gives up the lock if the storage has not taken it within
// settleTimeout. That also replaces a server whose own node renews its session, but takes no writes.
//
// Without exceptions, that rule would turn a full disk or an overload into an outage:
//
//   - New data fails if the key's owners refuse it, as they do when their disks are full.
//   - A write that is not essential also fails where a successor would do no better: if the owners have refused it, or if
//     the storage takes other writes. It fails as well if its caller has left, or if maxWaitingWrites are waiting.

// maxWaitingWrites bounds the refused writes that wait although they are not essential. Each holds one of the host's 128
// connections, and the renewal of its lock needs one too.
const maxWaitingWrites = 16

// isEssential reports whether the host may be left in a wrong state if the update fails.
func (u update) isEssential() bool {
	return slices.ContainsFunc(u.ops, func(op backend.TxnOp) bool {
		return op.Verb == backend.VerbSet && hostkeys.IsEssential(op.Key, u.isCommit)
	})
}

// persist sends an update until it has succeeded, has failed for good, or the term has ended. left is closed when the
// caller has given up. The view may be nil.
func (s *Store) persist(ctx context.Context, left <-chan struct{}, t *term, u update, view *mirror.View, fenced bool) error {
	deadline := time.Now().Add(s.settleTimeout())
	refusal := s.sendInTerm(ctx, t, u, view, fenced)
	if !isTransient(refusal) || t.over() || !holds(repeatRefused) {
		return refusal
	}
	essential := u.isEssential() && holds(keepEssential)
	if !essential {
		defer t.waiting.Add(-1)
		if t.waiting.Add(1) > maxWaitingWrites && holds(limitWaiting) {
			return refusal
		}
	}
	backoff := sleep.Backoff{Min: minRetryPause, Max: maxRetryPause}
	for {
		switch {
		case isDueToOwners(refusal) && holds(failNewData) && (!essential || s.addsData(t.ctx, u.ops, view)):
			return refusal
		case !essential && isClosed(left):
			return refusal
		case time.Now().Before(deadline):
		case !essential && t.hasStoredWithin(s.settleTimeout()/2) && holds(spareOverload), !holds(endRefused):
			return refusal
		default:
			s.giveUp(t, "the storage keeps refusing a write", "key", u.ops[0].Key, "error", refusal)
			return errDeposed(backend.CodeOf(refusal), u.ops[0].Key)
		}
		_ = backoff.Wait(t.ctx) // sendInTerm reports the end of the term.
		err := s.sendInTerm(ctx, t, u, view, fenced)
		if backend.CodeOf(err) == backend.TxnConflict {
			return refusal // That has ended a transaction in the storage. The caller must not take it for a rival's doing.
		}
		if !isTransient(err) || t.over() {
			return err
		}
		refusal = err
	}
}

// isDueToOwners reports whether an error counts the owners of a key. Every other node would get it too.
func isDueToOwners(err error) bool {
	e, ok := errors.AsType[*backend.Error](err)
	return ok && e.Owners > 0
}

// addsData reports whether a write is known to need room on a full disk. The view may be nil.
func (s *Store) addsData(ctx context.Context, ops []backend.TxnOp, view *mirror.View) bool {
	return slices.ContainsFunc(ops, func(op backend.TxnOp) bool {
		if op.Verb != backend.VerbSet {
			return false
		}
		if view != nil {
			if old, err := view.Get(op.Key); err == nil {
				return outgrows(old, len(op.Value))
			}
		}
		old, err := s.get(ctx, op.Key)
		return err == nil && outgrows(old, len(op.Value))
	})
}

// outgrows reports whether a full disk refuses a value of the given size in place of an entry, which may be nil.
func outgrows(old *backend.Entry, size int) bool {
	return old == nil || size > diskspace.LargestRewrite(len(old.Value))
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
