package acl

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// listCounter counts the listings of a ring, and calls afterChange once a change has committed.
type listCounter struct {
	*ring
	listings    atomic.Int32
	afterChange func()
}

func (c *listCounter) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	c.listings.Add(1)
	return c.ring.Records(ctx, prefix)
}

func (c *listCounter) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	defer c.afterChange()
	return c.ring.ChangeRecords(ctx, ops)
}

func TestOwnChangeNeedsNoListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), &listCounter{ring: newRing(t), afterChange: func() {}}
		here, there := newResolver(t, r, ""), newResolver(t, r.ring, "")
		_, _, err := here.Bootstrap(ctx)
		require.NoError(t, err)
		requireSameTokens := func() {
			t.Helper()
			want, err := there.Tokens(ctx)
			require.NoError(t, err)
			got, err := here.Tokens(ctx)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}

		r.listings.Store(0)
		kept, _ := admin(t, here)
		deleted, secret := admin(t, here)
		require.NoError(t, here.DeleteToken(ctx, deleted))
		requireSameTokens()
		require.Zero(t, r.listings.Load())
		_, err = here.Resolve(ctx, secret)
		require.Equal(t, ErrUnknownToken, err)

		r.afterChange = func() { require.NoError(t, there.DeleteToken(ctx, kept)) }
		admin(t, here)
		requireSameTokens()
		require.EqualValues(t, 1, r.listings.Load(), "another agent's change follows at once")
	})
}
