package agent

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/internal/backup"
)

// TestClosedRingIsNoSnapshotError also ties backup.IsClosed to the errors of a real ring.
func TestClosedRingIsNoSnapshotError(t *testing.T) {
	n, ctx := openEmbedded(t, map[string]string{}), t.Context()
	saver := &snapshotSaver{
		node: n, target: &backupTarget{location: t.TempDir()}, series: backup.Series{Source: backup.SourceOf(n)},
	}
	var saveErr error
	_, _, err := n.RestoreWithRecords(ctx, ringadmin.RestoreOptions{}, func(func(*backend.Entry) error) error {
		saveErr = saver.save(ctx)
		return nil
	}, nil)
	require.NoError(t, err)
	require.True(t, backup.IsClosed(saveErr), saveErr)
	require.Empty(t, saver.entry.Error)
}
