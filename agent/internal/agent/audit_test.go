package agent

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/httpapi"
)

func TestAuditLogFollowsRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &audit{log: hclog.NewNullLogger()}
		path := filepath.Join(t.TempDir(), "audit.log")
		a.open(path)
		defer a.close()

		a.record(httpapi.Change{Key: "a"})
		require.NoError(t, os.Rename(path, path+".1"))
		a.record(httpapi.Change{Key: "b"})

		// The rotating program creates the next file.
		require.NoError(t, os.Rename(path, path+".2"))
		require.NoError(t, os.WriteFile(path, nil, 0o600))
		a.record(httpapi.Change{Key: "c"})
		require.Empty(t, a.diagnose(time.Now()))

		// No entry is lost while the next file cannot be opened.
		require.NoError(t, os.Rename(path, path+".3"))
		require.NoError(t, os.Mkdir(path, 0o700))
		a.record(httpapi.Change{Key: "d"})
		a.record(httpapi.Change{Key: "e"})
		require.Contains(t, messages(a.diagnose(time.Now())), "cannot be opened")
		require.NoError(t, os.Remove(path))
		a.retryOpen()
		require.Empty(t, a.diagnose(time.Now()), "the problem ends without another entry")
		a.record(httpapi.Change{Key: "f"})

		for suffix, want := range map[string]string{".1": "a", ".2": "b", ".3": "cde", "": "f"} {
			lines, err := os.ReadFile(path + suffix)
			require.NoError(t, err)
			require.Equal(t, want, regexp.MustCompile(`.*"key":"(.)".*\n`).ReplaceAllString(string(lines), "$1"), "audit.log%s", suffix)
		}
	})
}

func TestAuditLogReportsLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &audit{log: hclog.NewNullLogger()}
		path := filepath.Join(t.TempDir(), "audit.log")
		require.NoError(t, os.WriteFile(path, []byte(`{"torn`), 0o600))
		a.open(path)
		defer a.close()
		require.Empty(t, a.diagnose(time.Now()))

		n, err := a.file.WriteString("a partial write")
		require.NoError(t, err)
		require.True(t, a.undo(n))

		require.NoError(t, a.file.Close())
		a.file, err = os.Open(path) // Writes fail.
		require.NoError(t, err)
		a.record(httpapi.Change{})
		a.record(httpapi.Change{})
		require.Contains(t, messages(a.diagnose(time.Now().Add(lossReportTime))), "losing entries, 2 so far")
		a.open("")
		require.Empty(t, a.diagnose(time.Now()), "no write would ever end the problem of a disabled log")

		a.open(path)
		a.record(httpapi.Change{What: "put", Key: "\u009b\u202e"})
		require.Contains(t, messages(a.diagnose(time.Now())), "works again")
		synctest.Wait() // The last write leaves the backlog only after record has returned.
		require.Empty(t, a.diagnose(time.Now().Add(lossReportTime)))
		require.EqualValues(t, 2, a.losses.get().total)
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Regexp(t, `^\{"torn\n.*"what":"entries lost","options":"count=2"\}\n.*"key":"\\u009b\\u202e"\}\n$`, string(text))
	})
}

// A goroutine that gets no CPU time looks like a write that takes long.
func TestAuditLogLosesNothingInABurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &audit{log: hclog.NewNullLogger()}
		a.open(os.DevNull)
		defer a.close()
		for range 2 {
			require.NoError(t, a.backlog.submit(func() { <-time.After(maxPause / 2) }))
			for range maxBacklog {
				a.record(httpapi.Change{What: "put"})
			}
			require.Zero(t, a.losses.get().total)
		}
	})
}

func TestBlockedAuditLogCausesOnePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "audit")
		a := &audit{log: hclog.NewNullLogger()}
		a.open(path)
		began, resume := time.Now(), make(chan struct{})
		require.NoError(t, a.backlog.submit(func() { <-resume }))
		require.Contains(t, messages(a.diagnose(began.Add(2*blockedAfter))), "has been blocked")
		for range maxBacklog {
			a.record(httpapi.Change{What: "put"})
		}
		require.Contains(t, messages(a.diagnose(time.Now())), "losing entries, 1 so far")
		a.close()
		require.Equal(t, maxPause+flushTimeout, time.Since(began))

		close(resume)
		synctest.Wait()
		a.close()
		text, err := os.ReadFile(path)
		require.NoError(t, err)
		require.Contains(t, string(text), `"entries lost","options":"count=1"`)
		require.Equal(t, maxBacklog-1, strings.Count(string(text), `"put"`))
	})
}

func TestAuditLogOpensOnceItsDirectoryExists(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "volume")
		a := &audit{log: hclog.NewNullLogger()}
		a.open(dir + "/audit")
		defer a.close()
		require.Contains(t, messages(a.diagnose(time.Now())), "cannot be opened")
		a.record(httpapi.Change{What: "put"})
		require.NoError(t, os.Mkdir(dir, 0o700))
		a.record(httpapi.Change{What: "delete"})
		require.Contains(t, messages(a.diagnose(time.Now())), "works again")
		text, err := os.ReadFile(dir + "/audit")
		require.NoError(t, err)
		require.Regexp(t, `"count=1".*\n.*"delete"`, string(text))
	})
}
