package migrate

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/base/atomicfile"
)

func exporting(b backend.Backend, path string) *Export {
	return &Export{Backend: b, Format: JSON, Path: path, Timeout: time.Minute}
}

func filled(t *testing.T, entries []Entry) *faultyBackend {
	b := newFaultyBackend(t, backend.DefaultLimits())
	for _, e := range entries {
		_, err := b.Store.Put(t.Context(), e.Key, e.Value, backend.PutOptions{Flags: e.Flags, ExpiresAfter: e.Expires})
		require.NoError(t, err)
	}
	return b
}

// TestExport checks that an export has the same hash after it is imported elsewhere.
func TestExport(t *testing.T) {
	b := filled(t, append(many(40), Entry{Key: "short", Expires: time.Hour}))
	for _, format := range Writable() {
		path := filepath.Join(t.TempDir(), "out")
		x := exporting(b, path)
		x.Format = format
		shown := map[string]bool{}
		x.Show = func(p Progress) { shown[p.Doing] = true }
		out, err := x.Run(t.Context())
		require.NoError(t, err)
		require.True(t, out.Verified)
		require.Equal(t, []int{41, 2}, []int{out.Keys, out.Pages})
		require.Equal(t, format == ConsulExport, out.Mortal == 1)
		require.Equal(t, map[string]bool{"read": true, "verified": true}, shown)
		info, err := os.Stat(path)
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode())

		m := importing(newFaultyBackend(t, backend.DefaultLimits()), path)
		m.Format = format
		moved, err := run(t, m)
		require.NoError(t, err)
		require.Equal(t, out.SHA256, moved.SHA256)
		require.Equal(t, out.Bytes, moved.Bytes)
	}
	// Export one prefix to a stream.
	var text bytes.Buffer
	x := exporting(b, "-")
	x.Out, x.Prefix = &text, "k0003"
	out, err := x.Run(t.Context())
	require.NoError(t, err)
	require.False(t, out.Verified)
	require.Equal(t, 10, out.Keys)
	require.Equal(t, 12, bytes.Count(text.Bytes(), []byte("\n")))
	x.Format = VaultFile
	_, err = x.Run(t.Context())
	require.EqualError(t, err, "format vault-file can only be imported")
}

// TestFailedExportKeepsExistingFile checks that an existing file stays intact whatever goes wrong, and that
// no temporary file is left behind.
func TestFailedExportKeepsExistingFile(t *testing.T) {
	b := filled(t, many(3))
	path := writeTemp(t, "out", []byte("mine"))
	_, err := exporting(b, path).Run(t.Context())
	require.ErrorContains(t, err, "already exists; specify another file, or use -overwrite")

	ctx, interrupt := context.WithCancel(t.Context())
	b.beforeList = func(q backend.ListQuery) error {
		if !q.Values {
			return nil
		}
		interrupt()
		return backend.Errorf(backend.NotReady, "", "gone: %w", ctx.Err())
	}
	x := exporting(b, path)
	x.Overwrite = true
	_, err = x.Run(ctx)
	require.ErrorContains(t, err, path+" was not written: interrupted: ")
	require.ErrorIs(t, err, context.Canceled)
	b.beforeList = func(backend.ListQuery) error { return backend.Errorf(backend.NotReady, "", "unreachable") }
	_, err = x.Run(t.Context())
	require.ErrorIs(t, err, backend.ErrNotReady)
	b.beforeList = nil

	full := func(io.Writer) error { return &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC} }
	fine := func(string) error { return nil }
	require.ErrorIs(t, atomicfile.Save(path, true, full, fine), syscall.ENOSPC)
	wrong := errors.New("it differs")
	require.ErrorIs(t, atomicfile.Save(path, true, func(io.Writer) error { return nil }, func(string) error { return wrong }), wrong)

	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "mine", string(text))
	left, err := os.ReadDir(filepath.Dir(path))
	require.NoError(t, err)
	require.Len(t, left, 1)

	_, err = x.Run(t.Context())
	require.NoError(t, err)
	got, _, err := readAll(t, JSON, path)
	require.NoError(t, err)
	require.Len(t, got, 3)
	require.ErrorContains(t, atomicfile.Save(filepath.Join(path, "under"), false, full, fine), "not a directory")
	require.ErrorContains(t, atomicfile.Save(filepath.Join(t.TempDir(), "none", "under"), false, full, fine), "create a temporary file next to")
}

// TestExportVerification checks that an export fails if the file does not read back as written.
func TestExportVerification(t *testing.T) {
	b := filled(t, many(3))
	x := exporting(b, "-")
	x.Out = io.Discard
	out, err := x.Run(t.Context())
	require.NoError(t, err)
	f, err := formatOf(JSON)
	require.NoError(t, err)
	err = x.verify(t.Context(), &source{format: f, input: input{path: writeJSONL(t, many(2)...)}}, out)
	require.ErrorContains(t, err, "verification failed: read back 2 keys with SHA-256 ")
	require.False(t, out.Verified)
}

// stuck returns its first page forever.
type stuck struct{ backend.Backend }

func (s stuck) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	q.After = ""
	r, err := s.Backend.List(ctx, q)
	if err == nil {
		r.More = true
	}
	return r, err
}

func TestStuckPagination(t *testing.T) {
	x := exporting(stuck{filled(t, many(3))}, "-")
	x.Out = io.Discard
	_, err := x.Run(t.Context())
	require.ErrorContains(t, err, `list keys after "k00002": pagination does not advance`)
}
