package pgsocket

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

func TestDroppedTransactionsOfAPluginAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startActive(t, newRing(t), hostsql.OpenBao)
		drop := func(times int, before func(context.Context, *pghost.Tx)) []problem.Problem {
			for range times {
				ctx, cancel := context.WithCancel(t.Context())
				tx, err := s.Begin(ctx, false)
				require.NoError(t, err)
				before(ctx, tx)
				cancel()
				synctest.Wait()
			}
			_, found := s.agent.Status()
			return found
		}
		nothing := func(context.Context, *pghost.Tx) {}
		read := func(ctx context.Context, tx *pghost.Tx) {
			_, _, err := tx.Get(ctx, "key")
			require.NoError(t, err)
		}
		encryptBatch := func(ctx context.Context, _ *pghost.Tx) { sleep(ctx, 50*time.Millisecond) }
		for range 3 { // Clients hang up at all moments.
			require.Empty(t, drop(pluginFailures-1, nothing))
			require.Empty(t, drop(1, read))
		}
		require.Empty(t, drop(2*pluginFailures, encryptBatch))
		require.Equal(t, []problem.Problem{pluginTransactions}, drop(pluginFailures, nothing))
		require.Equal(t, ringadmin.HostActive, s.agent.state())

		sleep(t.Context(), pluginWarningTime+renewInterval)
		require.Empty(t, drop(0, nothing))
	})
}
