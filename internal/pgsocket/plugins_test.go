package pgsocket

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/problem"
	"github.com/chord-plugin/chord-plugin/internal/pgsocket/hostsql"
)

func TestDroppedTransactionsOfAPluginAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		drop := func(times int, reads bool) []problem.Problem {
			for range times {
				ctx, cancel := context.WithCancel(t.Context())
				tx, err := s.Begin(ctx, false)
				require.NoError(t, err)
				if reads {
					_, _, err = tx.Get(ctx, "key")
					require.NoError(t, err)
				}
				cancel()
				synctest.Wait()
			}
			_, found := s.agent.Status()
			return found
		}
		for range 3 { // Clients hang up at all moments.
			require.Empty(t, drop(pluginFailures-1, false))
			require.Empty(t, drop(1, true))
		}
		require.Equal(t, []problem.Problem{pluginTransactions}, drop(pluginFailures, false))
		require.Equal(t, backend.HostActive, s.agent.state())

		sleep(t.Context(), pluginWarningTime+renewInterval)
		require.Empty(t, drop(0, false))
	})
}
