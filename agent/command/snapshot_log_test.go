package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLogOfSnapshotsPromisesNoIncrement(t *testing.T) {
	for args, advises := range map[string]bool{"target": true, "-to 1m target": false} {
		code, out := (&restoredRing{}).run(t.Context(), t, "snapshot log "+args)
		require.Zero(t, code, out)
		require.NotContains(t, out, "increment")
		require.Equal(t, advises, strings.Contains(out, "use -at 2"), out)
	}
}

func TestOnlyOwnCredentialsHideBucketEnv(t *testing.T) {
	path := filepath.Join(t.TempDir(), "bucket.env")
	require.NoError(t, os.WriteFile(path, []byte("AWS_ACCESS_KEY_ID=file\nAWS_REGION=file\n"), 0o600))
	for variable, hides := range map[string]bool{
		"AWS_PAGER=less": false, "AWS_REGION=own": false, "AWS_PROFILE=": false, "AWS_PROFILE=own": true, "AWS_ACCESS_KEY_ID=own": true,
	} {
		names := []string{"AWS_ACCESS_KEY_ID", "AWS_REGION", "AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"}
		for _, name := range names {
			t.Setenv(name, "own")
		}
		var out strings.Builder
		require.NoError(t, (&streams{environ: []string{variable}, stderr: &out}).loadBucketEnv(path))
		var got []string
		for _, name := range names {
			got = append(got, os.Getenv(name))
		}
		if hides {
			require.Equal(t, []string{"own", "own", "own", "own", "own"}, got, variable)
			require.Contains(t, out.String(), "instead of "+path)
		} else {
			require.Equal(t, []string{"file", "file", "", "", ""}, got, variable)
		}
	}
}
