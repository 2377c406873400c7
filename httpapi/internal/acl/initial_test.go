package acl

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func TestInitialToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const secret = "5c1f0a52-7d0e-4b6f-9a53-0e6f4d1c2b3a"
		ctx, r := t.Context(), newRing(t)
		start := func() *Resolver {
			l := linkTo(r)
			l.latency = 5 * time.Second
			res := newResolver(t, l, "")
			res.RequireTokens(secret)
			return res
		}
		requireClosed := func(res *Resolver) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, err := res.Resolve(ctx, "")
			require.Equal(t, backend.NotReady, backend.CodeOf(err), "%v", err)
			_, _, err = res.Bootstrap(ctx)
			require.Equal(t, errInitialOnly, err)
		}
		r.down.Store(true)
		here, there := start(), start()
		after(time.Minute)
		requireClosed(here) // Its copy says that there are no tokens.
		r.down.Store(false)
		after(2 * time.Second)
		requireClosed(here) // The token is on its way.

		first, err := there.Resolve(ctx, secret)
		require.NoError(t, err)
		require.True(t, first.May(Write, ACL, ""))
		anonymous, err := here.Resolve(ctx, "")
		require.NoError(t, err)
		require.False(t, anonymous.May(Read, Key, "k"))

		require.NoError(t, here.DeleteToken(ctx, first.Accessor))
		restarted := start()
		after(time.Minute)
		_, err = restarted.Resolve(ctx, secret)
		require.Equal(t, ErrUnknownToken, err)
	})
}
