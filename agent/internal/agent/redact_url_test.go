package agent

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBucketPasswordIsHidden(t *testing.T) {
	for _, url := range []string{
		"s3://admin:head/tail@backups/ring", "s3:/admin:head/tail@backups", "s3://admin:head \"@/tail@backups",
		"https://admin:head?tail@example.com/backups", "s3://backups/ring?secret=tail",
	} {
		_, err := Load(fromFlags(map[string]string{"memory": "true", "snapshot_dir": url}), nil, Standalone)
		require.ErrorContains(t, err, "[hidden]")
		require.NotRegexp(t, "head|tail", err.Error())
	}
	require.Equal(t, `open "s3://[hidden]@backups"`, Redact(`open "s3://admin:head/tail@backups"`))
}
