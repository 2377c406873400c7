package chord

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestFormerMemberDoesNotBootstrap restarts a member that has left, with settings that tell it to bootstrap
// and at an address where the ring does not find it.
func TestFormerMemberDoesNotBootstrap(t *testing.T) {
	t.Parallel()
	for name, leaver := range map[string]func(*Instance) error{
		"emptied at the stop":  func(i *Instance) error { return i.Leave(within(t, testTimeout)) },
		"emptied at the start": func(i *Instance) error { return i.Node().Leave(within(t, testTimeout)) }, // as after a crash
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, configs := startRing(t, time.Hour, "a", "b")
			put(t, nodes[0].Node(), "k", "v")
			require.NoError(t, leaver(nodes[0]))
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
