package blocking

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestClientThatPassesItsNewestEntryRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const older, newer, wait = 1 << 47, 1<<47 + second, time.Minute
		w := newWorld(1)
		var recent []State
		// query returns after how long the agent answers a client that passes newer, if nothing changes meanwhile.
		query := func() time.Duration {
			began := time.Now()
			waiting, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			client := w.agents[0].Client(skipped, newer)
			client.OnDoubt(cancel)
			now := w.list()
			now.Read = began
			for _, s := range recent { // as a follower does
				client.HasSeen(s)
			}
			recent = append(recent, now)
			if client.HasSeen(now) {
				<-waiting.Done()
				require.EqualValues(t, newer, client.SameIndex())
			}
			return time.Since(began)
		}
		w.put("p/a", older)
		w.put("p/b", newer)
		for _, change := range []func(){func() {}, func() { delete(w.stamps, "p/a") }, func() { w.put("p/late", older) }} {
			change()
			require.Equal(t, settleTime, query(), "the client may have missed the change")
			require.Equal(t, wait, query())
			require.Equal(t, wait, query())
		}
		w.put("p/c", newer+1)
		require.Zero(t, query())
	})
}

func TestModifyIndexThatEndsInTheHashProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stamp, wait = 1 << 47, time.Minute
		w := newWorld(2)
		w.put("p/k", stamp)
		now := w.list()
		now.Read = time.Now()
		query := func(index uint64) time.Duration {
			began := time.Now()
			waiting, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			client := w.agents[0].Client(skipped, index)
			client.OnDoubt(cancel)
			require.True(t, client.HasSeen(now))
			<-waiting.Done()
			require.Equal(t, index, client.SameIndex())
			return time.Since(began)
		}
		require.Equal(t, wait, query(w.agents[1].Issue(skipped, now, 0)), "another agent has issued it")
		require.Equal(t, wait, query(w.agents[0].Issue(skipped, now, heldBack(stamp)+maxRaise)), "this agent has issued it")

		now.Read = time.Now()
		earlierModifyIndex := now.roundUp(stamp-second, prefixBits)
		require.Equal(t, settleTime, query(earlierModifyIndex), "it ends in the hash by chance")
		require.Equal(t, wait, query(earlierModifyIndex))
	})
}
