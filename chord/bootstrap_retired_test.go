package chord

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestFormerMemberDoesNotBootstrap restarts a member that has left, with settings that tell it to bootstrap
// and at an address where the ring does not find it.
func TestFormerMemberDoesNotBootstrap(t *testing.T) {
	for name, leaver := range map[string]func(context.Context, *Instance) error{
		"emptied at the stop":  func(ctx context.Context, i *Instance) error { return i.Leave(ctx) },
		"emptied at the start": func(ctx context.Context, i *Instance) error { return i.Node().Leave(ctx) }, // as after a crash
	} {
		ringtest.RunVirtual(t, name, func(t *testing.T) {
			nodes, configs := startRing(t, time.Hour, "a", "b")
			put(t, nodes[0].Node(), "k", "v")
			require.NoError(t, leaver(within(t, testTimeout), nodes[0]))
			require.NoError(t, nodes[0].Close())

			cfg := Config{Name: "a", DataDir: configs[0].DataDir, Expect: 1}
			marker := filepath.Join(cfg.DataDir, "NO_BOOTSTRAP")
			n := openNode(t, cfg)
			eventually(t, func() bool {
				s := status(t, n)
				return s.RingID != "" || strings.Contains(s.Reason, "delete "+marker)
			}, "the node decides whether to bootstrap")
			require.Empty(t, status(t, n).RingID)
			require.Zero(t, n.core.Gossip.Self().Expect, "other nodes must not count on it as a founder")
			require.NoError(t, n.Close())

			// The error names two remedies.
			fresh := copyDataDir(t, cfg)
			require.NoError(t, os.Remove(filepath.Join(fresh.DataDir, "NO_BOOTSTRAP")))
			waitReady(t, openNode(t, fresh))
			cfg.Seeds = []string{nodes[1].GossipAddr()}
			n = openNode(t, cfg)
			waitReady(t, n)
			require.Equal(t, "v", get(t, n, "k"))
		})
	}
}
