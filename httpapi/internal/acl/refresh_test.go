package acl

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// admin creates a token with the management policy.
func admin(t *testing.T, res *Resolver) (accessor, secret string) {
	t.Helper()
	token, secret, err := res.PutToken(t.Context(), Token{Policies: []string{ManagementPolicy}}, "", true)
	require.NoError(t, err)
	return token.Accessor, secret
}

// A caller that gives up at once must not make an idle agent accept a deleted token or forget the
// bootstrap.
func TestCallerDeadlineRevivesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), newRing(t)
		busy, idle := newResolver(t, r, ""), newResolver(t, r, "")
		over, cancel := context.WithCancel(ctx)
		cancel()
		afterHastyCaller := func(secret string) (*Rights, error) {
			<-time.After(10 * time.Second)
			rights, _ := idle.Resolve(over, secret)
			require.NotSame(t, Unrestricted, rights)
			return idle.Resolve(ctx, secret)
		}

		rights, err := idle.Resolve(ctx, "")
		require.NoError(t, err)
		require.Same(t, Unrestricted, rights)
		_, _, err = busy.Bootstrap(ctx)
		require.NoError(t, err)
		accessor, secret := admin(t, busy)
		rights, err = afterHastyCaller("")
		require.NoError(t, err)
		require.False(t, rights.May(Read, Key, "k"))

		require.NoError(t, busy.DeleteToken(ctx, accessor))
		_, err = afterHastyCaller(secret)
		require.Equal(t, ErrUnknownToken, err)
	})
}

// When a restore has enabled ACLs, no agent is open any more, and only the restoring request survives the
// change.
func TestRestoreOutwaitsOtherAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t)
		here, there := newResolver(t, r, ""), newResolver(t, r, "")
		watching, stop := there.Follow(t.Context(), "")
		defer stop()
		restoring, stop := here.Follow(t.Context(), "")
		defer stop()
		_, err := here.Restore(restoring, map[string][]byte{stateRecord: nil}, RestoreOptions{})
		require.NoError(t, err)
		rights, err := there.Resolve(t.Context(), "")
		require.NoError(t, err)
		require.NotSame(t, Unrestricted, rights)
		require.NoError(t, restoring.Err())
		require.Equal(t, ErrRightsReduced, context.Cause(watching))
	})
}

// A token that one agent has just created works at another, even a distant one.
func TestNewTokenAtDistantAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t)
		near, l := newResolver(t, r, ""), linkTo(r)
		_, _, err := near.Bootstrap(t.Context())
		require.NoError(t, err)
		l.set(func(f *faults) { f.roundTrip = 300 * time.Millisecond })
		far := newResolver(t, l, "")
		for range 20 { // at different phases of the periodic refresh
			after(2*refreshInterval + 130*time.Millisecond)
			_, secret := admin(t, near)
			_, err := far.Resolve(t.Context(), secret)
			require.NoError(t, err)
		}
	})
}

// changingRing is a ring that reports its epoch.
type changingRing struct {
	*ring
	epoch atomic.Uint64
}

func (r *changingRing) Epoch() uint64 { return r.epoch.Load() }

// A forced removal loses the deletion of a token, but not the state record that was written with it. An operator who
// then checks the token must find that it works, and must be able to delete it again.
func TestRecordsAreReloadedInANewEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), &changingRing{ring: newRing(t)}
		res := newResolver(t, r, "")
		_, _, err := res.Bootstrap(ctx)
		require.NoError(t, err)
		accessor, secret := admin(t, res)
		name := tokenRecord + hashOf(secret)
		stored, err := r.Record(ctx, name, false)
		require.NoError(t, err)
		require.NoError(t, res.DeleteToken(ctx, accessor))
		<-time.After(maxAge)

		_, err = r.Put(ctx, name, stored.Value, backend.PutOptions{})
		require.NoError(t, err)
		r.epoch.Add(1)
		<-time.After(maxAge)
		_, err = res.Resolve(ctx, secret)
		require.NoError(t, err)

		require.NoError(t, res.DeleteToken(ctx, accessor))
		_, err = res.Resolve(ctx, secret)
		require.Equal(t, ErrUnknownToken, err)
	})
}
