package hosting

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// At a server without the lock, another server's commit between two reads fails the second one.
func TestSnapshotWithoutTheLock(t *testing.T) {
	get := func(key string) func(*Tx) error {
		return func(tx *Tx) error {
			_, err := tx.Get(t.Context(), key)
			return err
		}
	}
	list := func(tx *Tx) error {
		_, err := tx.List(t.Context(), Query("folder/", "", 0))
		return err
	}
	for _, tc := range []struct {
		name     string
		first    func(*Tx) error
		changed  string
		conflict bool
	}{
		{"changed key", get("folder/a"), "folder/a", true},
		{"created key", get("folder/b"), "folder/b", true},
		{"other key", get("folder/a"), "folder/b", false},
		{"new name", list, "folder/b", true},
		{"same names", list, "folder/a", false},
	} {
		for _, between := range []int{0, 2 * maxRechecked} {
			t.Run(fmt.Sprintf("%s after %d reads", tc.name, between), func(t *testing.T) {
				b := newMemory()
				s := storeOver(t, b)
				s.ReadLocally()
				put := func(key string) {
					_, err := b.Put(t.Context(), key, []byte(key), backend.PutOptions{})
					require.NoError(t, err)
				}
				put("folder/a")
				tx := s.BeginSnapshot(true)
				defer tx.Rollback(t.Context())
				require.NoError(t, tc.first(tx))
				for i := range between {
					require.NoError(t, get(fmt.Sprint("other", i))(tx))
				}

				put(tc.changed)
				for range 2 { // A conflict does not pass.
					err := get("last")(tx)
					require.Equal(t, tc.conflict, backend.CodeOf(err) == backend.TxnConflict, "%v", err)
					require.Equal(t, tc.conflict, err != nil)
				}
			})
		}
	}
}

// validationCounter counts the validations of a transaction's reads.
type validationCounter struct {
	*memory.Store
	count int
}

func (b *validationCounter) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	b.count++
	return b.Store.Txn(ctx, ops)
}

func (b *validationCounter) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	b.count++
	return b.Store.Begin(ctx, opts)
}

func TestLongSnapshotTakesLinearTime(t *testing.T) {
	b := &validationCounter{Store: newMemory()}
	tx := storeOver(t, b).BeginSnapshot(true)
	defer tx.Rollback(t.Context())
	for i := range 1000 {
		_, err := tx.Get(t.Context(), fmt.Sprint(i))
		require.NoError(t, err)
		_, err = b.Put(t.Context(), "unrelated", nil, backend.PutOptions{})
		require.NoError(t, err)
	}
	require.LessOrEqual(t, b.count, maxRechecked)
}

// Whatever the storage has and the view lacks may be a write that is about to be reverted.
func TestSnapshotYieldsToALaterView(t *testing.T) {
	following(t, nil, func(t *testing.T, f *faulty, s *Store, _ *record) {
		tx := s.BeginSnapshot(false)
		defer tx.Rollback(t.Context())
		_, err := tx.Get(t.Context(), "first")
		require.NoError(t, err)
		lead(t, s)
		require.NoError(t, put(t, s, "answered", "value"))
		require.True(t, s.catchUp(t.Context()))

		write(t, f, "folder/undecided")
		_, err = tx.Get(t.Context(), "answered")
		require.NoError(t, err)
		_, err = tx.Get(t.Context(), "folder/undecided")
		require.ErrorIs(t, err, backend.ErrTxnConflict)
		_, err = tx.List(t.Context(), Query("folder/", "", 0))
		require.ErrorIs(t, err, backend.ErrTxnConflict)
	})
}
