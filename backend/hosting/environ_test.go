package hosting

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

func TestPluginEnviron(t *testing.T) {
	environ := []string{"AWS_REGION=r", "HOME=/h", "https_proxy=p", "VAULT_TOKEN=t", "CHORD_NAME=n"}
	require.Equal(t, environ[:3], pluginEnviron(map[string]string{"snapshot_dir": "s3://bucket"}, environ))
	require.Empty(t, pluginEnviron(nil, environ))

	file := filepath.Join(t.TempDir(), "node.hcl")
	require.Empty(t, pluginEnviron(map[string]string{"config": file}, environ), "the file is missing")
	for text, want := range map[string][]string{
		`snapshot_dir = "s3://bucket"`:                      environ[:3],
		`{"snapshot_dir": "s3:\/\/bucket"}`:                 environ[:3],
		"\ufeffsnapshot_dir = \"s3://bucket\"\nnewer = 1\n": environ[:3],
		`snapshot_dir = "/backups"`:                         nil,
		"/*\nsnapshot_dir = \"s3://bucket\"\n*/":            nil,
		`snapshot_dir = "s3://bucket`:                       nil,
	} {
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		require.Equal(t, want, pluginEnviron(map[string]string{"config": file}, environ), text)
		require.Empty(t, pluginEnviron(map[string]string{"config": file, "snapshot_dir": "/backups"}, environ))
	}
	for name, saved := range savedtext.Forms("snapshot_dir = \"s3://bucket\"\n") {
		require.NoError(t, os.WriteFile(file, []byte(saved), 0o600))
		require.Equal(t, environ[:3], pluginEnviron(map[string]string{"config": file}, environ), name)
	}
}
