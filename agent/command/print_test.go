package command

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTableCellsStayOnTheirLine(t *testing.T) {
	var b strings.Builder
	require.NoError(t, printTable(&b, [][]string{{"a\nforged\tcell", "\x1b[2K"}, {"\u202eü\xff", ""}}))
	require.Equal(t, `"a\nforged\tcell"  "\x1b[2K"`+"\n"+`"\u202eü\xff"      -`+"\n", b.String())
}

// Usage errors echo neither control characters nor secrets.
func TestUsageErrorsAreSafe(t *testing.T) {
	const token = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	for _, args := range [][]string{
		{token}, {"-token=" + token, "status"}, {"-token=plainword", "status"}, {"kv", token}, {"status", token},
		{"status", "-token-file", token}, {"status", "-timeout", token}, {"agent", "-seeds", token},
		{"status", "-http-addr", "ftp://user:plainword@127.0.0.1:1"},
		{"status", "-token-file", "\x1b[2K\u009b"},
	} {
		var stderr strings.Builder
		require.Equal(t, exitUsage, run(t.Context(), args, nil, io.Discard, &stderr), args)
		for _, leak := range []string{token, "plainword", "\x1b", "\u009b"} {
			require.NotContains(t, stderr.String(), leak)
		}
	}
}
