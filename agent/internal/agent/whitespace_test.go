package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestNoSettingKeepsWhiteSpace(t *testing.T) {
	for _, s := range Settings {
		require.Equal(t, "a b", s.Trim("\ufeff\t a b\u00a0\u200b \r\n"), s.Key)
	}
}

func TestExistingPathKeepsItsSpaces(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	flags := fromFlags(map[string]string{"config": writeConfig(t, `data_dir = "`+dir+` "`) + " "})
	for _, want := range []string{dir, dir + " "} {
		require.NoError(t, os.Mkdir(want, 0o700))
		c, err := Load(flags, nil, Standalone)
		require.NoError(t, err)
		require.Equal(t, want, c.node.DataDir)
		var log strings.Builder
		c.logKeptSpace(hclog.New(&hclog.LoggerOptions{Output: &log}))
		require.Equal(t, want != dir, strings.Contains(log.String(), "data_dir"))
	}
}
