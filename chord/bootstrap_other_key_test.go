package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// The last old copy still has the data, and an orchestrator would discard it as soon as the new ones are ready.
func TestOneSeedWithAnotherKeyKeepsCopiesFromFounding(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		old := startCopies(t, nil, 3, func(*Config) {})
		awaitCopies(t, old)
		require.NoError(t, old[1].Close())
		require.NoError(t, old[2].Close())
		fresh := startCopies(t, old[:1], 3, func(cfg *Config) { cfg.GossipKeys = gossipKeys(2) })[1:]
		require.NoError(t, core.Sleep(t.Context(), time.Minute))
		for _, c := range fresh {
			require.Equal(t, "starting", c.Health().State)
			require.Contains(t, c.Health().Reason, "may belong to an existing ring")
		}
		require.NoError(t, old[0].Close())
		awaitCopies(t, fresh)
	})
}
