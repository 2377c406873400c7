package migrate

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

func TestKeyringIsWrittenLast(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	m := importing(b, writeJSONL(t, append([]Entry{{Key: keyringKey, Value: []byte("keys")}}, many(100)...)...))
	m.Vault, m.Prefix = true, "prod/"
	_, err := run(t, m)
	require.NoError(t, err)
	all, err := b.List(t.Context(), backend.ListQuery{Values: true})
	require.NoError(t, err)
	require.Len(t, all.Items, 101)
	keyring, err := b.Get(t.Context(), "prod/"+keyringKey, backend.GetOptions{})
	require.NoError(t, err)
	for _, item := range all.Items {
		require.LessOrEqual(t, item.Entry.ModifyIndex, keyring.ModifyIndex, item.Name)
	}
}

func TestReportHasTheSnapshotsTime(t *testing.T) {
	saved := time.Date(2026, 5, 4, 3, 2, 1, 0, time.UTC)
	var packed bytes.Buffer
	zipped := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zipped)
	for _, f := range migratetest.Files(migratetest.State(migratetest.Entry{Key: keyringKey, Value: "keys"})) {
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
