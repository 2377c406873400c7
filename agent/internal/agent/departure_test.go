package agent

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNewPodJoinsWithoutALabel(t *testing.T) {
	dir := t.TempDir()
	start := func(ip string, environ ...string) *departure {
		c, err := Load(fromHost(map[string]string{"data_dir": dir, "gossip_addr": ip + ":7946"}), environ, Standalone)
		require.NoError(t, err)
		return c.departure()
	}
	pod := []string{"KUBERNETES_SERVICE_HOST=127.0.0.1", "KUBERNETES_SERVICE_PORT=1"}
	require.NoError(t, start("127.0.0.2", pod...).record())
	require.ErrorIs(t, start("127.0.0.2", pod...).admit(), ErrLeft, "a restarted container")
	require.ErrorIs(t, start("127.0.0.3").admit(), ErrLeft, "a machine with a new address")
	require.NoError(t, start("127.0.0.3", pod...).admit())
}

func TestStartAfterDeparture(t *testing.T) {
	left := departure{path: filepath.Join(t.TempDir(), "marker"), Rejoin: "1", Seeds: []string{"a", "b"}}
	for name, c := range map[string]struct {
		start departure
		want  error
	}{
		"unchanged":         {left, ErrLeft},
		"no settings":       {departure{}, ErrLeft},
		"one seed replaced": {departure{Seeds: []string{"b", "c"}}, ErrLeft},
		"another ring":      {departure{Seeds: []string{"c"}}, nil},
		"new label":         {departure{Rejoin: "2", Seeds: left.Seeds}, nil},
	} {
		require.NoError(t, left.record())
		c.start.path = left.path
		require.ErrorIs(t, c.start.admit(), c.want, name)
		require.ErrorIs(t, left.admit(), c.want, "%s, and then the old settings", name)
	}
}
