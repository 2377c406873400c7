package process

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLog(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	l, err := OpenLog(path)
	require.NoError(t, err)
	for i := range 40_000 {
		fmt.Fprintf(l, "line %d\n", i)
	}
	require.Equal(t, "line 39998\nline 39999", l.Tail(2))
	require.True(t, l.Contains("line 39000\n"))
	require.False(t, l.Contains("line 0\n"))
	require.LessOrEqual(t, len(l.tail), 2*tailBytes)
	require.NoError(t, l.Close())
	all, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, 40_000, bytes.Count(all, []byte("\n")))
}

func TestLogFileIsAppendedTo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log")
	for range 2 {
		p, err := Start(Config{Path: "/bin/sh", Args: []string{"-c", "echo out; echo err >&2"}, LogFile: path})
		require.NoError(t, err)
		<-p.Done()
	}
	all, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "out\nerr\nout\nerr\n", string(all))
}
