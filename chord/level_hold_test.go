package chord

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestOneMemberHoldsTheLevel(t *testing.T) {
	t.Parallel()
	ringtest.Virtual(t, func(t *testing.T) {
		const held = ring.Level - 1
		nodes := openThreeOnDisk(t, func(i int, cfg *Config) {
			cfg.level = ring.Level // and no base level, so that there is a lower one to hold
			if i == 0 {
				cfg.MaxRingLevel = held
			}
		})
		restart := func(i, level int) {
			require.NoError(t, nodes[i].Close())
			nodes[i].cfg.MaxRingLevel = level
			nodes[i] = startAgain(t, nodes[i], nodes...)
			require.NoError(t, core.Sleep(t.Context(), 20*time.Second))
		}
		restart(1, held)
		restart(0, 0)
		for _, n := range nodes {
			r, err := n.Ring(t.Context())
			require.NoError(t, err)
			require.Equal(t, held, r.Level)
			require.Contains(t, r.Upgrade, "max_ring_level")
		}
		restart(1, 0)
		require.Equal(t, ring.Level, nodes[2].Health().Level)

		restart(1, held)
		s, err := nodes[1].Status(t.Context())
		require.NoError(t, err)
		require.True(t, s.Ready())
		require.Contains(t, (*s.Warnings)[0], "already reached")
	})
}
