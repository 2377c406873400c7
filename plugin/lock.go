package plugin

import (
	"context"
	"iter"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

// keeper implements the client's locks in the host rather than in the plugin. A lock counts as lost as soon
// as the host's own clock says that it may be, measured from when the last successful renewal
// was sent.
type keeper = locking.Keeper

// remote is the plugin without locks, on top of which the keeper implements them. Its session methods make
// the actual RPCs, whereas those of process go through the keeper.
type remote struct{ *process }

var _ locking.LockSessions = remote{}

// Renewals gives the keeper the renewals that the plugin has reported; see standIn.
func (r remote) Renewals() iter.Seq2[string, time.Duration] { return r.renewals.reports() }

// Lock implements Client.Lock.
func (c *process) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return c.lockWith(ctx, opts, c.keeper.Lock)
}

// TryLock implements Client.TryLock.
func (c *process) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return c.lockWith(ctx, opts, c.keeper.TryLock)
}

func (c *process) lockWith(ctx context.Context, opts backend.LockOptions, lock func(context.Context, backend.LockOptions) (backend.Lock, error)) (backend.Lock, error) {
	if err := c.require(backend.CanLock, opts.Key); err != nil {
		return nil, err
	}
	held, err := lock(ctx, opts)
	if backend.CodeOf(err) == backend.Closed && c.gone.Load() {
		return nil, c.closedError(ctx, opts.Key) // The keeper does not know the reason.
	}
	return held, err
}

// acquire calls lock with the current process.
func (c *Client) acquire(ctx context.Context, opts backend.LockOptions, lock func(*process, context.Context, backend.LockOptions) (backend.Lock, error)) (backend.Lock, error) {
	if c.supervisor != nil && !c.supervisor.KnowsRing() {
		// Only a call that returns identifies the ring, and a waiter's may not for weeks.
		if _, err := c.Get(ctx, opts.Key, backend.GetOptions{}); err != nil {
			return nil, err
		}
	}
	held, err := call(ctx, c, opts.Key, func(p *process) (backend.Lock, error) { return lock(p, ctx, opts) })
	if c.supervisor == nil || held == nil {
		return held, err
	}
	hasOwnSession := opts.Session == ""
	if hasOwnSession {
		c.supervisor.DestroyAfterRestart(held)
	}
	if err != nil { // The lock is held, but it is unknown in which ring.
		if hasOwnSession {
			_ = c.DestroySession(ctx, held.Session()) // If this fails, the keeper goes on trying.
		}
		return nil, err
	}
	return restartLock{held.(keeperLock), c}, nil
}

// keeperLock is what the locks of a keeper can do.
type keeperLock interface {
	backend.Lock
	backend.LossReporter
	locking.TokenRenewer
}

// A restartLock is a lock whose client outlives the process through which it was acquired.
type restartLock struct {
	keeperLock
	client *Client
}

// Value implements backend.Lock.
func (l restartLock) Value(ctx context.Context) ([]byte, bool, error) {
	return backend.LockValue(ctx, l.client, l.Key())
}

// Unlock implements backend.Lock.
func (l restartLock) Unlock(ctx context.Context) error {
	err := l.keeperLock.Unlock(ctx)
	if backend.CodeOf(err) == backend.Closed && l.client.Err() == nil {
		return backend.Errorf(backend.LockLost, l.Key(), "the lock was lost when the plugin died; acquire it again")
	}
	return err
}
