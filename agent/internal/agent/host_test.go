package agent

import (
	"context"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// onWait is a log sink that is called when a plugin begins to wait for its predecessor.
type onWait func()

func (f onWait) Accept(_ string, _ hclog.Level, msg string, _ ...any) {
	if strings.Contains(msg, "previous plugin is still exiting") {
		f()
	}
}

func TestPluginWaitsForItsPredecessor(t *testing.T) {
	for _, key := range []string{"data_dir", "http_addr", "mesh_addr", "gossip_addr"} {
		t.Run(key, func(t *testing.T) {
			held := map[string]string{"data_dir": t.TempDir(), "http_addr": "unix://" + filepath.Join(t.TempDir(), "s")}
			old, err := OpenForHost(t.Context(), held, nil, Embedded, hclog.NewNullLogger(), "test")
			require.NoError(t, err)
			held["mesh_addr"], held["gossip_addr"] = old.MeshAddr(), old.GossipAddr()
			open := func(ctx context.Context, waiting onWait) (*Node, error) {
				logger := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})
				logger.RegisterSink(&waiting)
				return OpenForHost(ctx, withStorage(map[string]string{key: held[key]}), nil, InPlugin, logger, "test")
			}

			// If the other process stays, the error names the cause rather than the timeout.
			ctx, giveUp := context.WithCancel(t.Context())
			defer giveUp()
			_, err = open(ctx, onWait(giveUp))
			require.ErrorIs(t, err, backend.ErrInvalid)
			require.ErrorContains(t, err, held[key])

			n, err := open(t.Context(), func() { require.NoError(t, old.Close()) })
			require.NoError(t, err)
			require.NoError(t, n.Close())
		})
	}
}

func TestHostMayGiveListsAsJSON(t *testing.T) {
	given := map[string]string{"http_hosts": `["a.example","b.example"]`, "memory": "true"}
	n, err := OpenForHost(t.Context(), given, nil, Embedded, hclog.NewNullLogger(), "test")
	require.NoError(t, err)
	require.NoError(t, n.Close())
	require.Equal(t, map[string]string{"seeds": "a:1,b:1", "data_dir": `["d"]`},
		joinLists(map[string]string{"seeds": `["a:1","b:1"]`, "data_dir": `["d"]`}))
}
