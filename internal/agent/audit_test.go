package agent

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

func TestAuditLogFollowsRotation(t *testing.T) {
	var logged strings.Builder
	a := &audit{log: hclog.New(&hclog.LoggerOptions{Output: &logged})}
	path := filepath.Join(t.TempDir(), "audit.log")
	require.NoError(t, a.open(path))
	defer func() { require.NoError(t, a.open("")) }()

	a.record(httpapi.Change{Key: "a"})
	require.NoError(t, os.Rename(path, path+".1"))
	a.record(httpapi.Change{Key: "b"})

	// The rotating program creates the next file.
	require.NoError(t, os.Rename(path, path+".2"))
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	a.record(httpapi.Change{Key: "c"})
	require.Empty(t, logged.String())

	// No entry is lost while the next file cannot be opened.
	require.NoError(t, os.Rename(path, path+".3"))
	require.NoError(t, os.Mkdir(path, 0o700))
	a.record(httpapi.Change{Key: "d"})
	a.record(httpapi.Change{Key: "e"})
	require.Equal(t, 1, strings.Count(logged.String(), "failed to reopen the audit log"))
	require.NoError(t, os.Remove(path))
	a.record(httpapi.Change{Key: "f"})

	for suffix, want := range map[string]string{".1": "a", ".2": "b", ".3": "cde", "": "f"} {
		lines, err := os.ReadFile(path + suffix)
		require.NoError(t, err)
		require.Equal(t, want, regexp.MustCompile(`.*"key":"(.)".*\n`).ReplaceAllString(string(lines), "$1"), "audit.log%s", suffix)
	}
}
