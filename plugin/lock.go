package plugin

import (
	"context"
	"iter"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/locking"
)

// keeper implements the client's locks in the host rather than in the plugin. A lock counts as lost as soon
// as the host's own clock says that it may be, measured from when the last successful renewal
// was sent. The alias lets Client embed the type without exporting the field.
type keeper = locking.Keeper

// remote is the plugin without locks, on top of which the keeper implements them. Its session methods make
// the actual RPCs, whereas those of Client go through the keeper.
type remote struct{ *Client }

var _ locking.LockSessions = remote{}

// Renewals gives the keeper the renewals that the plugin has reported; see standIn.
func (r remote) Renewals() iter.Seq2[string, time.Duration] { return r.renewals.reports() }

// Lock waits until the key is free and acquires it; see backend.Locker. It fails with Invalid unless the
// plugin supports transactions, watches and sessions.
func (c *Client) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	if err := c.require(backend.CanLock, opts.Key); err != nil {
		return nil, err
	}
	return c.keeper.Lock(ctx, opts)
}

// TryLock acquires the key if it is free; see backend.TryLocker.
func (c *Client) TryLock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	if err := c.require(backend.CanLock, opts.Key); err != nil {
		return nil, err
	}
	return c.keeper.TryLock(ctx, opts)
}
