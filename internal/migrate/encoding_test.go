package migrate

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

const (
	savedConsul = "[\n  {\n    \"key\": \"app/colour\",\n    \"flags\": 42,\n    \"value\": \"cmVk\"\n  },\n  {\n    \"key\": \"app/größe\",\n    \"flags\": 0,\n    \"value\": \"\"\n  }\n]\n"
	savedJSON   = `{"format":"chord-plugin/1"}` + "\n" + `{"key":"app/colour","value":"cmVk","flags":42}` + "\n" + `{"key":"app/größe","value":""}` + "\n" +
		`{"keys":2,"sha256":"7a2fb2d9f2b03361d886169a6267053704fd9fc4e4d14ae0f22882e842720fbc"}` + "\n"
)

// TestEditorEncodings checks that an export reads the same after an editor or a shell has saved it.
func TestEditorEncodings(t *testing.T) {
	want := []Entry{{Key: "app/colour", Value: []byte("red"), Flags: 42}, {Key: "app/größe", Value: []byte{}}}
	for format, text := range map[string]string{ConsulExport: savedConsul, JSON: savedJSON} {
		forms := savedtext.Forms(text)
		forms["no newline"] = strings.TrimSuffix(text, "\n")
		forms["empty lines"] = "\n" + text + "\n \n\n"
		forms["empty lines, Windows"] = strings.ReplaceAll(text+"\n\n", "\n", "\r\n")
		for name, saved := range forms {
			got, _, err := readAll(t, format, writeTemp(t, "saved", []byte(saved)))
			require.NoError(t, err, "%s: %s", format, name)
			require.Equal(t, want, got, "%s: %s", format, name)
		}
		_, _, err := readAll(t, format, writeTemp(t, "saved", []byte("\x1f\x8b\x08")))
		require.ErrorContains(t, err, map[string]string{ConsulExport: "is not the output of consul kv export", JSON: "not a JSON export"}[format])
	}
}

// TestErrorPositions checks that errors in a text source name the key and the line.
func TestErrorPositions(t *testing.T) {
	limits := backend.DefaultLimits()
	limits.MaxValueSize = 2
	for _, tc := range []struct{ format, text, want string }{
		{ConsulExport, strings.Replace(savedConsul, `""`, `"?"`, 1), `line 7, key "app/größe": illegal base64`},
		{ConsulExport, strings.Replace(savedConsul, `: 0`, `: x`, 1), `line 9, after key "app/colour": invalid character 'x'`},
		{ConsulExport, strings.Replace(savedConsul, `42`, `-1`, 1), `line 2, key "app/colour": json: cannot unmarshal number -1`},
		{ConsulExport, strings.Replace(savedConsul, `[`, `[x`, 1), `line 1, the first object: invalid character 'x'`},
		{ConsulExport, strings.Replace(savedConsul, "},", "}", 1), `after key "app/colour": `},
		{ConsulExport, strings.Replace(savedConsul, "\n]", ",\n]", 1), `line 11, after key "app/größe": invalid character ','`},
		{ConsulExport, savedConsul + "[]", `line 13: unexpected data after the array`},
		{ConsulExport, savedConsul + "x", `line 13: unexpected data after the array`},
		{JSON, strings.Replace(savedJSON, `""`, `"?"`, 1), `line 3: key "app/größe": illegal base64`},
		{JSON, strings.Replace(savedJSON, `42`, `42,"expires":"soon"`, 1), `line 2: key "app/colour": invalid expires "soon"`},
	} {
		m := Import{Timeout: time.Minute, Backend: newFaultyBackend(t, limits), Format: tc.format, Path: writeTemp(t, "saved", []byte(tc.text))}
		_, err := run(t, &m)
		require.ErrorContains(t, err, tc.want)
	}
	for format, line := range map[string]int{ConsulExport: 2, JSON: 2} {
		text := map[string]string{ConsulExport: savedConsul, JSON: savedJSON}[format]
		moved, err := run(t, &Import{Timeout: time.Minute, Backend: newFaultyBackend(t, limits), Format: format, Path: writeTemp(t, "saved", []byte(text))})
		require.ErrorContains(t, err, "1 of 2 keys cannot be stored")
		require.Equal(t, line, moved.Refused.First[0].Line, format)
	}
	long := strings.Repeat("{\"key\":\"k\",\n\"value\":\"\"},\n", 20000)
	moved, err := run(t, &Import{Timeout: time.Minute, Backend: newFaultyBackend(t, limits), Format: ConsulExport, Path: writeTemp(t, "long", []byte("["+strings.TrimSuffix(long, ",\n")+"]"))})
	require.Error(t, err)
	for i, p := range moved.Refused.First {
		require.Equal(t, Problem{Key: "k", Line: 2*i + 3, What: "appears more than once in the source"}, p, fmt.Sprint(i))
	}
}
