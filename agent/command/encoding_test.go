package command

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/agent/internal/ringdir"
	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi"
	"github.com/chord-plugin/chord-plugin/internal/testutil/savedtext"
)

// forEachForm calls check with each saved form of a text, once in a file and once on standard input.
func forEachForm(t *testing.T, text string, check func(t *testing.T, s *streams, file string)) {
	t.Chdir(t.TempDir())
	for name, saved := range savedtext.Forms(text) {
		t.Run(name, func(t *testing.T) {
			for _, file := range []string{saveText(t, "saved", saved), standardStream} {
				check(t, &streams{stdin: strings.NewReader(saved), piped: []byte(saved)}, file)
			}
		})
	}
}

func TestSavedToken(t *testing.T) {
	forEachForm(t, "secret\n", func(t *testing.T, s *streams, file string) {
		token, err := (&credentials{tokenFile: file, piped: s.piped}).token(nil, "")
		require.NoError(t, err)
		require.Equal(t, "secret", token)
	})
	_, err := (&credentials{tokenFile: standardStream, piped: []byte("s\x00e\x00")}).token(nil, "")
	require.ErrorContains(t, err, "must contain only the token's secret")
}

func TestSavedCertificates(t *testing.T) {
	later := time.Now().Add(time.Hour)
	a, ca, _ := newCA(t, later)
	cert, key := signClient(t, a, later)
	forEachForm(t, cert+key+ca, func(t *testing.T, s *streams, file string) {
		c := credentials{ca: file, cert: file, key: file, piped: s.piped}
		require.NoError(t, c.apply(nil, "", io.Discard, &httpapi.ClientConfig{}))
	})
}

func TestSavedRules(t *testing.T) {
	const rules = "# the shop\nkey \"größe\" {\n  policy = \"deny\"\n}\n"
	forEachForm(t, rules, func(t *testing.T, s *streams, file string) {
		got, err := s.readRules(file)
		require.NoError(t, err)
		require.Equal(t, rules, got)
	})
}

func TestSavedBucketVariables(t *testing.T) {
	forEachForm(t, "AWS_REGION=r\nAWS_PROFILE="+strings.Repeat("日", 100)+"\n", func(t *testing.T, s *streams, file string) {
		got, err := s.readBucketEnv(file)
		require.NoError(t, err)
		require.Equal(t, []ringdir.Variable{{Name: "AWS_REGION", Value: "r"}, {Name: "AWS_PROFILE", Value: strings.Repeat("日", 100)}}, got)
	})
}

func TestSavedCursor(t *testing.T) {
	forEachForm(t, "c1\n", func(t *testing.T, s *streams, file string) {
		cursor, err := parseCursor(s.stdin, file)
		require.NoError(t, err)
		require.Equal(t, backend.Cursor("c1"), cursor)
	})
}

func TestSavedTransaction(t *testing.T) {
	forEachForm(t, "[\n"+`{"verb": "set", "key": "größe", "value": "\ufeffa\r\n"}`+"\n]\n", func(t *testing.T, s *streams, _ string) {
		ops, lines, err := s.readOps()
		require.NoError(t, err)
		require.Equal(t, []backend.TxnOp{{Verb: backend.VerbSet, Key: "größe", Value: []byte("\ufeffa\r\n")}}, ops)
		require.Equal(t, []int{2}, lines)
	})
}
