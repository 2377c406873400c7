package hosting

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var withoutMirror = map[string]string{"mirror_memory": "0"}

// Without a mirror, the holder's writes fail only those of its snapshots that may write.
func TestHolderReadsWhileItWrites(t *testing.T) {
	for _, readOnly := range []bool{true, false} {
		following(t, withoutMirror, func(t *testing.T, _ *faulty, s *Store, _ *record) {
			lead(t, s)
			require.NoError(t, put(t, s, "folder/a", "old"))
			tx := s.BeginSnapshot(readOnly)
			_, err := tx.List(t.Context(), Query("folder/", "", 0))
			require.NoError(t, err)
			_, err = tx.Get(t.Context(), "folder/a")
			require.NoError(t, err)

			require.NoError(t, put(t, s, "folder/a", "new"))
			require.NoError(t, put(t, s, "folder/b", "new"))
			_, err = tx.Get(t.Context(), "folder/b")
			if !readOnly {
				require.ErrorIs(t, err, backend.ErrTxnConflict)
				require.NoError(t, tx.Rollback(t.Context()))
				return
			}
			require.NoError(t, err)
			_, err = tx.Get(t.Context(), "folder/a")
			require.NoError(t, err)
			require.NoError(t, tx.Commit(t.Context()))
		})
	}
}

// The host's own locks do not keep a successor's commit from falling between two reads.
func TestHoldersReadsEndWithItsTerm(t *testing.T) {
	following(t, withoutMirror, func(t *testing.T, f *faulty, s *Store, _ *record) {
		lock, _ := lead(t, s)
		tx := s.BeginSnapshot(true)
		defer tx.Rollback(t.Context())
		_, err := tx.Get(t.Context(), "a")
		require.NoError(t, err)

		require.NoError(t, lock.Unlock())
		write(t, f, "a", "b")
		lead(t, s)
		_, err = tx.Get(t.Context(), "b")
		require.ErrorIs(t, err, context.Canceled)
		_, err = tx.List(t.Context(), Query("", "", 0))
		require.ErrorIs(t, err, context.Canceled)
	})
}
