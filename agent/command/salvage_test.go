package command

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/golden"
)

func TestSalvageExitCodes(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, golden.All[2].Unpack(dir))
	for _, c := range []struct {
		paths, want string
		code        int
	}{
		{"all.snap a b c", "OK (SHA-256)", exitDone},
		{"all.snap a b c", "already exists", exitFailed},
		{"one.snap a", "! ACL records and all keys: no quorum", exitDoubts},
		{"a b c", "is not a file", exitUsage},
		{"a/db/x.snap a", "inside the data directory", exitUsage},
		{"x.snap missing", "cannot read a data directory", exitUsage},
	} {
		args := []string{"salvage"}
		for path := range strings.FieldsSeq(c.paths) {
			args = append(args, dir+"/"+path)
		}
		var out strings.Builder
		require.Equal(t, c.code, run(t.Context(), args, strings.NewReader(""), &out, &out), c.paths)
		require.Contains(t, out.String(), c.want)
	}
}

func TestSalvageToStandardOutput(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, golden.All[2].Unpack(dir))
	var snapshot, report strings.Builder
	require.Equal(t, exitDoubts, run(t.Context(), []string{"salvage", "-", dir + "/a"}, strings.NewReader(""), &snapshot, &report), &report)
	require.Contains(t, report.String(), "! ACL records and all keys: no quorum")
	require.Equal(t, exitDone, run(t.Context(), []string{"snapshot", "inspect", "-"}, strings.NewReader(snapshot.String()), &report, &report), &report)
}

func TestSalvageRejectsAURL(t *testing.T) {
	var out strings.Builder
	args := []string{"salvage", "s3://bucket/f?key=secret", t.TempDir()}
	require.Equal(t, exitUsage, run(t.Context(), args, strings.NewReader(""), &out, &out))
	require.Contains(t, out.String(), "the URL s3://bucket/f?[hidden]; name a file")
}
