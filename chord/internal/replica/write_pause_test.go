package replica

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// TestWritePause checks that only new writes under the prefix wait, and that the repeated pauses of
// version 0.3.0 do not starve writers.
func TestWritePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q writePause
		held := func(ctx context.Context, key string, kind register.Kind) time.Duration {
			start := time.Now()
			c := register.Change{Kind: kind}
			if strings.HasPrefix(key, register.TxnPrefix) {
				c.Data = register.AppendStatus(nil, &register.Status{State: register.Pending, Keys: []string{"a/k", "z"}})
			}
			q.waitChange(ctx, nil, key, &c)
			return time.Since(start)
		}
		put := func() time.Duration { return held(t.Context(), "a/k", register.Put) }
		require.Zero(t, put())

		q.request(pauseKey{1, "a/"}, 30*time.Millisecond)
		require.Zero(t, held(t.Context(), "b/k", register.Put))
		require.Zero(t, held(t.Context(), "a/k", register.Resolve))
		require.Zero(t, held(t.Context(), "a/k", register.Place), "the transaction has begun")
		require.Zero(t, held(t.Context(), register.SessionPrefix+"s", register.Put))
		short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		require.Equal(t, 10*time.Millisecond, held(short, register.TxnPrefix+"t", register.Put))
		require.Equal(t, 20*time.Millisecond, put())

		q.request(pauseKey{1, "a/"}, time.Second) // too late to renew it
		require.Zero(t, put())
		q.request(pauseKey{2, ""}, time.Minute)
		require.Zero(t, held(t.Context(), register.TxnPrefix+"t", register.Delete))
		q.request(pauseKey{2, "b/"}, 0) // another prefix, so it has no effect
		require.Equal(t, PauseLease, put())

		q.request(pauseKey{3, "a/"}, time.Second)
		time.AfterFunc(5*time.Millisecond, func() { q.request(pauseKey{3, "a/"}, 0) })
		require.Equal(t, 5*time.Millisecond, put())
	})
}

func TestOverlappingPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q writePause
		put := func() time.Duration {
			start := time.Now()
			q.waitChange(t.Context(), nil, "a/k", &register.Change{Kind: register.Put})
			return time.Since(start)
		}
		const step = PauseLease / 2
		first, second, third := pauseKey{1, "a/"}, pauseKey{2, "a/"}, pauseKey{3, "a/"}
		q.request(first, PauseLease)
		time.AfterFunc(step, func() { q.request(first, PauseLease) })
		time.AfterFunc(2*step, func() { q.request(second, time.Hour) })
		require.Equal(t, 3*step, put(), "a write waits for a renewal, but not for a later pause")
		require.Equal(t, cooldownRatio*3*step, q.cooldown("a/b/"))
		require.Zero(t, q.cooldown("b/"))
		q.request(first, -1)
		require.Equal(t, step, put(), "the pause of a listing that died lasts for one lease")

		q.request(third, -1)
		<-time.After(step)
		q.request(third, PauseLease)
		require.Zero(t, put(), "the request was overtaken by the end of its pause")

		for id := range uint64(maxPauses) {
			q.request(pauseKey{4 + id, "a/"}, step)
		}
		require.Len(t, q.pauses, maxPauses)
		require.Equal(t, step, put(), "a cooldown declines no pause")
		<-time.After(time.Minute)
		q.request(first, -1)
		require.Len(t, q.pauses, 1)
	})
}
