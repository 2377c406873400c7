package acl

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// newResolver returns a resolver that is closed when the test ends.
func newResolver(t *testing.T, r Store, recovery string) *Resolver {
	res := New(r, recovery, testDatacenter)
	t.Cleanup(res.Close)
	return res
}

func TestTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), newRing(t)
		here, there := newResolver(t, r, "the recovery token"), newResolver(t, r, "")
		may := func(res *Resolver, secret string, need Level, key string) bool {
			rights, err := res.Resolve(ctx, secret)
			if err != nil {
				require.Equal(t, backend.Unauthorized, backend.CodeOf(err), "%v", err)
				return false
			}
			return rights.May(need, Key, key)
		}
		require.True(t, may(here, "", Write, "k"), "without tokens everybody may do everything")
		require.True(t, may(there, "whatever", Write, "k"))
		_, err := here.Tokens(ctx)
		require.True(t, IsDisabled(err))

		first, secret, err := here.Bootstrap(ctx)
		require.NoError(t, err)
		require.NotContains(t, first.hash, secret)
		_, _, err = there.Bootstrap(ctx)
		require.ErrorContains(t, err, "ACL bootstrap no longer allowed (reset index: ")
		require.False(t, may(here, "", Read, "k"), "the bootstrap takes effect at once at its own agent")
		<-time.After(maxAge)
		require.False(t, may(there, "", Read, "k"), "and within seconds elsewhere")
		require.True(t, may(there, secret, Write, "k"))
		require.False(t, may(there, "whatever", Read, "k"))
		require.False(t, may(there, first.Accessor, Read, "k"), "an accessor is not a secret")
		require.True(t, may(here, "the recovery token", Write, "k"))
		require.False(t, may(there, "the recovery token", Read, "k"), "a recovery token is valid at one agent only")

		p, err := here.PutPolicy(ctx, Policy{Name: "app", Rules: `key_prefix "app/" { policy = "write" }`})
		require.NoError(t, err)
		app, appSecret, err := here.PutToken(ctx, Token{Policies: []string{"app"}}, "", true)
		require.NoError(t, err)
		<-time.After(maxAge)
		require.True(t, may(there, appSecret, Write, "app/a"))
		require.False(t, may(there, appSecret, Read, "b"))
		p.Rules = `key_prefix "app/" { policy = "read" }`
		_, err = there.PutPolicy(ctx, *p)
		require.NoError(t, err)
		<-time.After(maxAge)
		require.False(t, may(here, appSecret, Write, "app/a"), "a policy change affects its tokens")
		require.True(t, may(here, appSecret, Read, "app/a"))

		// A waiting request is canceled when its token is deleted.
		waits, stop := there.Follow(ctx, appSecret)
		defer stop()
		other, stopOther := there.Follow(ctx, secret)
		defer stopOther()
		require.NoError(t, here.DeleteToken(ctx, app.Accessor[:minAccessorPrefix]))
		<-waits.Done()
		require.Equal(t, ErrUnknownToken, context.Cause(waits))
		require.NoError(t, other.Err())
		require.False(t, may(here, appSecret, Read, "app/a"))

		// The anonymous token can be given policies.
		_, _, err = here.PutToken(ctx, Token{Accessor: AnonymousToken, Policies: []string{"global-read-only"}}, "", false)
		require.NoError(t, err)
		require.True(t, may(here, "", Read, "k"))
		require.False(t, may(here, "", Write, "k"))
		require.ErrorContains(t, here.DeleteToken(ctx, AnonymousToken), "not permitted")

		// A token expires without any change to the records.
		_, brief, err := here.PutToken(ctx, Token{Policies: []string{ManagementPolicy}, Expires: time.Now().Add(time.Minute)}, "", true)
		require.NoError(t, err)
		require.True(t, may(here, brief, Write, "k"))
		<-time.After(time.Minute)
		require.False(t, may(here, brief, Read, "k"))
	})
}

// Without a quorum, an agent uses its last snapshot or its own copy. After a day it accepts only the
// recovery token.
func TestTokensWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, r := t.Context(), newRing(t)
		res := newResolver(t, r, "")
		_, secret, err := res.Bootstrap(ctx)
		require.NoError(t, err)
		r.down.Store(true)
		<-time.After(time.Hour)
		fresh := newResolver(t, r, "the recovery token")
		for _, one := range []*Resolver{res, fresh} {
			rights, err := one.Resolve(ctx, secret)
			require.NoError(t, err)
			require.True(t, rights.May(Write, ACL, ""))
			_, err = one.Resolve(ctx, "other")
			require.Equal(t, ErrUnknownToken, err)
		}
		<-time.After(maxOutage + time.Second)
		for _, one := range []*Resolver{res, fresh} {
			_, err := one.Resolve(ctx, secret)
			require.True(t, errors.Is(err, backend.ErrNoQuorum), "%v", err)
		}
		rights, err := fresh.Resolve(ctx, "the recovery token")
		require.NoError(t, err)
		require.True(t, rights.May(Write, Operator, ""))
	})
}

// A copy from before the bootstrap grants nothing at an agent that has a recovery token.
func TestStaleCopyWithoutTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t)
		r.down.Store(true)
		_, err := newResolver(t, r, "the recovery token").Resolve(t.Context(), "")
		require.ErrorIs(t, err, backend.ErrNoQuorum)
		rights, err := newResolver(t, r, "").Resolve(t.Context(), "")
		require.NoError(t, err)
		require.True(t, rights.May(Read, Key, "k"))
	})
}

// An agent polls the ring once per second regardless of the number of requests, and every two seconds when
// idle. Unknown tokens add reads at a limited rate, and do not keep a new token from working at once.
func TestTokensCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t)
		res := newResolver(t, r, "")
		for range 1000 {
			_, err := res.Resolve(t.Context(), "")
			require.NoError(t, err)
			<-time.After(10 * time.Millisecond)
		}
		synctest.Wait()
		require.LessOrEqual(t, r.asked.Swap(0), int32(11))

		_, _, err := res.Bootstrap(t.Context())
		require.NoError(t, err)
		r.asked.Store(0)
		var callers sync.WaitGroup
		for i := range 1000 {
			callers.Go(func() {
				if _, err := res.Resolve(t.Context(), strconv.Itoa(i)); err != ErrUnknownToken {
					t.Errorf("an unknown token got %v", err)
				}
			})
			<-time.After(time.Millisecond)
		}
		callers.Wait()
		require.LessOrEqual(t, r.asked.Load(), int32(earlyBurst+time.Second/earlyInterval+5))
		other := newResolver(t, r, "")
		for range 20 {
			_, secret := admin(t, other)
			_, err := res.Resolve(t.Context(), secret)
			require.NoError(t, err)
		}
		other.Close()
		r.asked.Store(0)

		<-time.After(time.Minute)
		require.InDelta(t, 30, r.asked.Load(), 2)
	})
}
