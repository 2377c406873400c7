package strictjson

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/testutil/fuzzseed"
)

func TestCheck(t *testing.T) {
	for _, good := range []string{`""`, `"\u00e9\ud83d\ude00\uD83D\uDE00\\ud800\n\ufffd"`, `"\\"`, `"😀"`, ` {"a": 1, "a": 2} `} {
		require.NoError(t, Check([]byte(good)), good)
	}
	for _, bad := range []string{
		`"\ud800"`, `"\uDC00\ud800"`, `"\ud83d\ud83d\ude00"`, `"\\\udfff"`, `"\ud83dude00"`, `"\ud83d\n"`, "\"\xfc\"", "\"\xed\xa0\x80\"",
	} {
		require.ErrorContains(t, Check([]byte(bad)), "invalid UTF-8 or an unpaired surrogate", bad)
	}
}

// FuzzCheck checks that Check rejects exactly the texts in which decoding introduces a U+FFFD.
func FuzzCheck(all *testing.F) {
	f := fuzzseed.Of(all)
	for _, seed := range []string{`"\ud83d\ude00"`, `"\ud800\\ud800"`, "\"\xff\"", `"\\\\ud800"`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		var s string
		there := bytes.Contains(text, []byte("\ufffd")) || bytes.Contains(bytes.ToLower(text), []byte(`\ufffd`))
		if there || json.Unmarshal(text, &s) != nil {
			return
		}
		require.Equal(t, Check(text) != nil, strings.Contains(s, "\ufffd"))
	})
}
