package migrate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
	"github.com/chord-plugin/chord-plugin/internal/migrate/migratetest"
)

// serverWith returns the directory of a single server with the keyring and some keys.
func serverWith(t *testing.T, keys ...string) string {
	dir, values := t.TempDir(), map[string][]byte{hostkeys.Keyring: []byte("keyring")}
	for _, key := range keys {
		values[key] = []byte(key)
	}
	migratetest.RaftDir{ID: "a", Index: 5, Peers: []string{"a"}, Keys: values}.Write(t, dir)
	return dir
}

func TestMoveDeletesWhatItsImportsWroteInAnyFolder(t *testing.T) {
	d := newDestination(t)
	for _, keys := range [][]string{{"workflows/old", "future/a", "future/b", "top"}, {"future/b", "later/c", "top"}} {
		_, err := d.try(Import{Path: serverWith(t, keys...), Prefix: "v/", Ahead: true})
		require.NoError(t, err)
	}
	report, err := d.try(Import{Path: serverWith(t, "future/b"), Prefix: "v/"})
	require.NoError(t, err)
	require.Equal(t, 2, report.Deleted)
	requireKeys(t, d, "", "v/core/keyring", "v/future/b")
}

func TestMoveKeepsForeignKeysBesideItsOwn(t *testing.T) {
	d, dir := newDestination(t), serverWith(t)
	d.put("workflows/before", nil)
	_, err := d.try(Import{Path: serverWith(t, "workflows/old"), Ahead: true, Others: KeepOthers})
	require.NoError(t, err)
	d.put("workflows/since", nil)
	_, err = d.try(Import{Path: dir})
	require.ErrorContains(t, err, "has 2 keys not in the source")
	_, err = d.try(Import{Path: dir, Others: KeepOthers})
	require.NoError(t, err)
	requireKeys(t, d, "", hostkeys.Keyring, "workflows/before", "workflows/since")
}

func TestMoveDeletesWhatAFailedOneWrote(t *testing.T) {
	b := newFaultyBackend(t, backend.DefaultLimits())
	b.beforePut = func(_ int, key string) error {
		if key == hostkeys.Keyring {
			return backend.ErrUnauthorized
		}
		return nil
	}
	failed := Import{Backend: b, Format: VaultRaft, Path: serverWith(t, "future/a"), Timeout: time.Minute}
	_, err := failed.Run(t.Context())
	require.ErrorIs(t, err, backend.ErrUnauthorized)
	requireKeys(t, b, "future/", "future/a")

	_, err = destination{b.Store, t}.try(Import{Path: serverWith(t)})
	require.NoError(t, err)
	requireKeys(t, b, "", hostkeys.Keyring)
}

func TestMoveFinishesAnImportWithoutNotes(t *testing.T) {
	d := newDestination(t)
	d.put(hostkeys.Migration, hostkeys.DestinationMark(time.Now()))
	for _, key := range []string{"app/a", tokenAt(1), "workflows/old"} {
		d.put(key, nil)
	}
	_, err := d.try(Import{Path: serverWith(t, tokenAt(2)), Ahead: true, Others: KeepOthers})
	require.NoError(t, err)
	_, err = d.try(Import{Path: serverWith(t), Others: KeepOthers})
	require.NoError(t, err)
	requireKeys(t, d, "", "app/a", hostkeys.Keyring)
}

func TestNotesKeepToTheLimitOfValues(t *testing.T) {
	limits := backend.DefaultLimits()
	limits.MaxValueSize = 1001
	d := destination{newFaultyBackend(t, limits).Store, t}
	var keys []string
	for i := range 300 {
		keys = append(keys, fmt.Sprint("future/", i))
	}
	_, err := d.try(Import{Path: serverWith(t, keys...), Ahead: true})
	require.NoError(t, err)
	_, err = d.try(Import{Path: serverWith(t)})
	require.NoError(t, err)
	requireKeys(t, d, "", hostkeys.Keyring)
}
