package locking

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A TokenRenewer is a Lock that can get a greater fencing token without being released. A holder that then calls
// backend.Fencer.Fence knows that its earlier writes have taken effect or never will. The locks of rings, plugins and
// HTTP clients implement it.
type TokenRenewer interface {
	// RenewToken returns once Token has grown. Others see that as a new acquisition by the same session. It fails
	// with Invalid unless the lock has a session of its own. After UnknownOutcome, call it again.
	RenewToken(ctx context.Context) error
}

var _ TokenRenewer = (*lock)(nil)

// RenewToken implements TokenRenewer. It releases and acquires the key in one transaction.
func (l *lock) RenewToken(ctx context.Context) error {
	if !l.own {
		return backend.Errorf(backend.Invalid, l.key, "only a lock with a session of its own can renew its token")
	}
	old := l.Token()
	l.renewed.Store(true)
	p := newBackoff(l.k.clock)
	defer p.end()
	for l.held() {
		p.start()
		e, err := l.k.store.Get(ctx, l.key, backend.GetOptions{})
		switch {
		case err != nil:
		case !l.holds(e):
			l.markLost(lossOfKey(e))
		case e.LockToken > old:
			l.token.Store(e.LockToken)
			return nil
		default:
			_, err = l.k.store.Txn(ctx, []backend.TxnOp{
				{Verb: backend.VerbCheckIndex, Key: l.key, Index: e.ModifyIndex}, // A late attempt changes nothing.
				{Verb: backend.VerbUnlock, Key: l.key, Session: l.s.id},
				{Verb: backend.VerbLock, Key: l.key, Value: e.Value, Flags: e.Flags, Session: l.s.id},
			})
		}
		if ctx.Err() != nil {
			return backend.Errorf(backend.UnknownOutcome, l.key, "the token may or may not have been renewed; try again: %w", retryError(ctx, err))
		}
		if err != nil {
			p.wait(ctx)
		}
	}
	return l.errLost()
}
