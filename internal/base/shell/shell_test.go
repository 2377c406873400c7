package shell

import (
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShellReadsBackWhatWasQuoted(t *testing.T) {
	texts := []string{"", "a b", "R&D", "a;b", "it's", `"`, "$HOME", "`id`", `a\`, "*", "~", "#x", "{a,b}", "a\nb", "é", "!!", "=ls"}
	for _, text := range texts {
		out, err := exec.Command("sh", "-c", `printf '[%s]' `+Quote(text)).Output()
		require.NoError(t, err, text)
		require.Equal(t, "["+text+"]", string(out))
	}
}

func TestOperands(t *testing.T) {
	require.Equal(t, "node-1 s3://bucket/a.snap", Operands("node-1", "s3://bucket/a.snap"))
	require.Equal(t, "-- a -force 'b c'", Operands("a", "-force", "b c"))
}
