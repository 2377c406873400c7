package hosting

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostkeys"
)

// sourceKeys are in the order of a migration.
var sourceKeys = []string{"auth/id/user/former", hostkeys.Keyring, "core/mounts", "logical/id/secret", "sys/token/id/a", hostkeys.LastKey}

// migrate plays one run of operator migrate.
func migrate(t *testing.T, f *faulty, value string, keys ...string) error {
	s := host(t, f)
	for _, key := range keys {
		if err := put(t, s, key, value); err != nil {
			return err
		}
	}
	return nil
}

func isMarked(t *testing.T, s *Store) bool { return valueAt(t, s, hostkeys.Migration) != nil }

// However far a first migration has got, a second one changes nothing until the destination has been emptied.
func TestMigrationRefusesAUsedDestination(t *testing.T) {
	for copied := 1; copied <= len(sourceKeys); copied++ {
		following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
			write(t, f, "another/application")
			require.NoError(t, migrate(t, f, "rehearsal", sourceKeys[:copied]...))
			require.Equal(t, copied < len(sourceKeys), isMarked(t, s))

			second := host(t, f)
			for _, key := range sourceKeys[1:] {
				require.ErrorIs(t, put(t, second, key, "real"), hostkeys.ErrUsedDestination)
				require.NotEqual(t, "real", valueAt(t, s, key))
			}
			require.Equal(t, copied < len(sourceKeys), isMarked(t, s))

			for _, key := range sourceKeys {
				require.NoError(t, s.Delete(t.Context(), key, false))
			}
			require.NoError(t, migrate(t, f, "real", sourceKeys[1:]...))
			require.False(t, isMarked(t, s))
		})
	}
}

func TestOnlyAnInterruptedMigrationResumes(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		require.NoError(t, migrate(t, f, "v", sourceKeys[:4]...))
		require.NoError(t, migrate(t, f, "v", sourceKeys[3:]...))
		require.False(t, isMarked(t, s))
		require.ErrorIs(t, migrate(t, f, "v", sourceKeys[3:]...), hostkeys.ErrUsedDestination)

		require.NoError(t, migrate(t, f, `{"start":"2026-01-01T00:00:00Z"}`, hostkeys.Migration), "a source's mark")
		require.ErrorIs(t, migrate(t, f, "v", sourceKeys[3:]...), hostkeys.ErrUsedDestination)
	})
}

func TestMigrationWithoutAKeyringIsUnfinished(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		require.NoError(t, migrate(t, f, "v", sourceKeys[3:]...))
		require.True(t, isMarked(t, s))
	})
}

// The puts run in parallel, so the last key can overtake one that fails.
func TestFailedKeyLeavesTheMigrationUnfinished(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		long := "sys/token/parent/" + strings.Repeat("k", f.Limits().MaxKeySize)
		err := migrate(t, f, "v", hostkeys.Keyring, hostkeys.LastKey, long)
		require.Equal(t, backend.TooLarge, backend.CodeOf(err))
		require.True(t, isMarked(t, s))
	})
}

func TestOtherCommandsAreNoMigration(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		initialize(t, host(t, f), "first")
		require.NoError(t, put(t, host(t, f), "diagnose/latency/id", "v"))
		recovery := host(t, f)
		unseal(t, recovery)
		require.NoError(t, put(t, recovery, "core/mounts", "repaired"))
		require.False(t, isMarked(t, s))
	})
}
