package agent

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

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

func TestAuditLogReportsLostEntries(t *testing.T) {
	a := &audit{log: hclog.NewNullLogger()}
	path := filepath.Join(t.TempDir(), "audit.log")
	require.NoError(t, os.WriteFile(path, []byte(`{"torn`), 0o600))
	require.NoError(t, a.open(path))
	defer func() { require.NoError(t, a.open("")) }()
	require.Empty(t, a.problem(time.Now()))

	n, err := a.file.WriteString("a partial write")
	require.NoError(t, err)
	require.True(t, a.undo(n))

	require.NoError(t, a.file.Close())
	a.file, err = os.Open(path) // Writes fail.
	require.NoError(t, err)
	a.record(httpapi.Change{})
	a.record(httpapi.Change{})
	require.Contains(t, a.problem(time.Now().Add(auditProblemTime)), "losing entries, 2 so far")
	require.NoError(t, a.open(""))
	require.Empty(t, a.problem(time.Now()), "no write would ever end the problem of a disabled log")

	require.NoError(t, a.open(path))
	a.record(httpapi.Change{What: "put", Key: "\u009b\u202e"})
	require.Contains(t, a.problem(time.Now()), "works again")
	require.Empty(t, a.problem(time.Now().Add(auditProblemTime)))
	require.EqualValues(t, 2, a.lost())
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, `^\{"torn\n.*"what":"entries lost","options":"count=2"\}\n.*"key":"\\u009b\\u202e"\}\n$`, string(text))
}

func TestAuditDropsEntriesBehindAHungWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit")
	a := &audit{log: hclog.NewNullLogger()}
	require.NoError(t, a.open(path))
	defer a.open("")
	a.mu.Lock()
	a.writing.Store(new(time.Now().Add(-2 * auditStallTime)))
	a.record(httpapi.Change{What: "put"})
	require.Contains(t, a.problem(time.Now()), "losing entries, 1 so far: a write has taken more than 5s")
	a.writing.Store(nil)
	a.mu.Unlock()
	a.record(httpapi.Change{What: "delete"})
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Regexp(t, `"entries lost","options":"count=1".*\n.*"delete"`, string(text))
}
