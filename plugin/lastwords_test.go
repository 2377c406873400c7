package plugin

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLastWords(t *testing.T) {
	const entry = `{"@level":"info","@message":"serving"}` + "\n"
	long := strings.Repeat("x", maxFirstLine)
	for _, test := range []struct {
		writes []string
		want   string
	}{
		{nil, ""},
		{[]string{entry, "\n"}, ""},
		{[]string{"a note\n", entry, "node ", "failed", "\n", entry}, "node failed"},
		{[]string{entry + "panic: boom\n\ngoroutine 1 [running]:\nmain.main()\n"}, "panic: boom"},
		{[]string{"runtime: out of memory\nfatal error: out of memory\n", entry, "runtime stack:\n"}, "fatal error: out of memory"},
		{[]string{long, "more\n"}, long},
		{[]string{"{" + long, "the rest of a long entry\n"}, ""},
	} {
		w := &lastWords{}
		for _, s := range test.writes {
			n, err := w.Write([]byte(s))
			require.NoError(t, err)
			require.Equal(t, len(s), n)
		}
		require.Equal(t, test.want, w.String())
	}
}
