package command

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSpoolWithoutTemporaryDirectory(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", filepath.Join(dir, "none")) // stands for a missing /tmp, since the command's environ lacks it
	for variable, want := range map[string]scratch{"CHORD_DATA_DIR=" + dir: &os.File{}, "CHORD_DATA_DIR=": &memoryScratch{}} {
		a := &clientFlags{streams: &streams{environ: []string{variable}}}
		got, discard, err := a.newScratch()
		require.NoError(t, err)
		require.IsType(t, want, got)
		discard()
		s, err := a.newSpool(strings.NewReader("input"))
		require.NoError(t, err)
		for range 2 {
			text, err := io.ReadAll(s.open())
			require.NoError(t, err)
			require.Equal(t, "input", string(text))
		}
		s.close()
	}
	require.NoError(t, os.Remove(dir), "nothing is left")
	_, err := (&memoryScratch{}).Write(make([]byte, maxMemorySpool+1))
	require.ErrorContains(t, err, "no directory is writable")
}
