package snapfile

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

func gzipped(t *testing.T, text []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(text)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return b.Bytes()
}

// repeating returns the same text endlessly, and fails once more than limit bytes have been read.
type repeating struct {
	text        []byte
	read, limit int
}

func (r *repeating) Read(b []byte) (int, error) {
	if r.read > r.limit {
		return 0, io.ErrNoProgress
	}
	n := copy(b, r.text[r.read%len(r.text):])
	r.read += n
	return n, nil
}

// TestEndlessSnapshotIsRefused checks that a decompression bomb in any part of the file is rejected after a
// few kilobytes.
func TestEndlessSnapshotIsRefused(t *testing.T) {
	const huge = 1 << 32
	begin := func(keys int) []byte {
		meta, err := json.Marshal(Meta{Size: huge, Chord: Info{Agent: "test", Keys: keys, Bytes: huge}})
		require.NoError(t, err)
		var b bytes.Buffer
		w := tar.NewWriter(&b)
		require.NoError(t, w.WriteHeader(&tar.Header{Name: metaFile, Size: int64(len(meta))}))
		_, err = w.Write(meta)
		require.NoError(t, err)
		require.NoError(t, w.WriteHeader(&tar.Header{Name: stateFile, Size: huge}))
		b.WriteString(`{"format":"` + jsonl.Format + `"}` + "\n")
		return gzipped(t, b.Bytes())
	}
	line := func(key string) string { return `{"key":"` + key + `","value":""}` + "\n" }
	for want, c := range map[string]struct {
		head     []byte
		repeated string
	}{
		"exceed 32 MiB":             {begin(1), "x"},
		"blank lines":               {begin(1), strings.Repeat(" ", 63) + "\n"},
		"duplicate key":             {begin(huge >> 8), line("a")},
		"more data than meta.json":  {begin(3), line("a") + line("b")},
		"exceeds the declared size": {packed(t, 3, false), "\x00"},
	} {
		rest := &repeating{text: gzipped(t, bytes.Repeat([]byte(c.repeated), 1<<20/len(c.repeated))), limit: 256 << 10}
		_, err := Read(io.MultiReader(bytes.NewReader(c.head), rest), nil, func(*jsonl.Entry) error { return nil })
		require.ErrorIs(t, err, ErrDamaged)
		require.ErrorContains(t, err, want)
	}
}
