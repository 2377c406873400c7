package snapfile

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

// TestForeignSnapshot checks that another product's snapshot is not called damaged, and that the error
// names the command that reads it.
func TestForeignSnapshot(t *testing.T) {
	for origin, state := range map[Origin][]byte{
		Consul: []byte("\x81\xa9LastIndex\x07"),
		Vault:  migratetest.State(migratetest.Entry{Key: "core/keyring"}),
	} {
		var file bytes.Buffer
		require.NoError(t, migratetest.Pack(&file, migratetest.Files(state)...))
		require.Equal(t, origin, Identify(bytes.NewReader(file.Bytes())))
		_, err := Read(&file, nil, nil)
		require.ErrorContains(t, err, origin.Advice())
		require.NotErrorIs(t, err, ErrDamaged)
		require.Equal(t, backend.Invalid, backend.CodeOf(err))
	}
	require.Equal(t, Chord, Identify(bytes.NewReader(packed(t, 2, false))))
	require.Equal(t, Unknown, Identify(bytes.NewReader([]byte("[]"))))
}
