package migrate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

func TestKeyringIsWrittenLast(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	m := importing(b, writeJSONL(t, append([]Entry{{Key: hostkeys.Keyring, Value: []byte("keys")}}, many(100)...)...))
	m.Vault, m.Prefix = true, "prod/"
	_, err := run(t, m)
	require.NoError(t, err)
	all, err := b.List(t.Context(), backend.ListQuery{Values: true})
	require.NoError(t, err)
	require.Len(t, all.Items, 101)
	keyring, err := b.Get(t.Context(), "prod/"+hostkeys.Keyring, backend.GetOptions{})
	require.NoError(t, err)
	for _, item := range all.Items {
		require.LessOrEqual(t, item.Entry.ModifyIndex, keyring.ModifyIndex, item.Name)
	}
}

// refusingBackend fails the writes of one key.
type refusingBackend struct {
	backend.Backend
	key string
}

func (b refusingBackend) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if key == b.key {
		return 0, backend.ErrTooLarge
	}
	return b.Backend.Put(ctx, key, value, opts)
}

func TestUnfinishedImportIsMarked(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	path := writeJSONL(t, append([]Entry{{Key: hostkeys.Keyring, Value: []byte("keys")}}, many(10)...)...)
	leavesMark := func(into backend.Backend, dryRun bool) bool {
		m := importing(into, path)
		m.Vault, m.Prefix, m.DryRun = true, "prod/", dryRun
		_, _ = run(t, m)
		mark, err := b.Get(t.Context(), "prod/"+hostkeys.Migration, backend.GetOptions{})
		require.NoError(t, err)
		return mark != nil && hostkeys.IsDestinationMark(mark.Value)
	}
	require.False(t, leavesMark(b, true))
	require.True(t, leavesMark(refusingBackend{b, "prod/" + hostkeys.Keyring}, false))
	require.True(t, leavesMark(b, true))
	require.False(t, leavesMark(b, false))

	// The import was killed after its last write.
	_, err := b.Put(t.Context(), "prod/"+hostkeys.Migration, hostkeys.DestinationMark(time.Now()), backend.PutOptions{})
	require.NoError(t, err)
	require.False(t, leavesMark(b, false))
}

func TestReportHasTheSnapshotsTime(t *testing.T) {
	saved := time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zipped)
	for _, f := range migratetest.Files(migratetest.State(migratetest.Entry{Key: hostkeys.Keyring, Value: "keys"})) {
		require.NoError(t, archive.WriteHeader(&tar.Header{Name: f.Name, Size: int64(len(f.Content)), ModTime: saved}))
		_, err := archive.Write(f.Content)
		require.NoError(t, err)
	}
	require.NoError(t, archive.Close())
	require.NoError(t, zipped.Close())
	m := importing(newFaultyBackend(t, backend.DefaultLimits()), "vault.snap")
	m.Format, m.Content = VaultSnapshot, func() io.Reader { return bytes.NewReader(packed.Bytes()) }
	report, err := run(t, m)
	require.NoError(t, err)
	require.Equal(t, saved, report.Saved)
}
