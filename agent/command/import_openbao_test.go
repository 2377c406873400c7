package command

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/bundle"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

func TestSetupStopsOnlyAMoveThatInvalidatesTokens(t *testing.T) {
	const raft, socket, tokens = "storage \"raft\" {}\n", "storage \"postgresql\" {}\n", "disable_ssct_tokens = false\n"
	config := filepath.Join(t.TempDir(), "openbao.hcl")
	require.NoError(t, checkTokensSurvive(config, hostkeys.Release{}), "no file")
	for _, test := range []struct {
		config, version string
		want            error
	}{
		{raft + tokens, "OpenBao v2.7.4", errConsistentTokens},
		{raft + tokens, "", errConsistentTokens},
		{raft + tokens, "OpenBao v2.6.6", nil},
		{raft, "OpenBao v2.7.4", nil},
		{socket + tokens, "OpenBao v2.7.4", nil},
	} {
		require.NoError(t, os.WriteFile(config, []byte(test.config), 0o600))
		require.ErrorIs(t, checkTokensSurvive(config, bundle.ReleaseIn(test.version)), test.want, test)
	}
}

func TestUnknownSettingsMaySealNamespaces(t *testing.T) {
	require.Equal(t, "Make sure that no server has that setting", ownSealRemedy(hostkeys.Release{Major: 2, Minor: 7}, nil))
}
