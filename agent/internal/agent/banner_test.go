package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord"
)

func TestIntentionInFormerMembersDirectory(t *testing.T) {
	var c Config
	c.node.DataDir, c.node.Expect = t.TempDir(), 1
	require.Equal(t, "bootstrapping a single-member ring", c.Intention())
	require.NoError(t, os.WriteFile(filepath.Join(c.node.DataDir, chord.RetiredFile), nil, 0o600))
	require.Equal(t, "waiting for a member of an existing ring", c.Intention())
}
