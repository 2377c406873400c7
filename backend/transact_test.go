package backend_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

var errRefused = errors.New("the function refuses")

func valueOf(t *testing.T, b backend.Backend, key string) string {
	t.Helper()
	value, err := backend.GetOr(t.Context(), b, key, nil)
	require.NoError(t, err)
	return string(value)
}

// A token is always at exactly one of two keys, and moves between the two reads of the first attempt.
func TestTransactRepeatsAFunctionThatFailedOnInconsistentReads(t *testing.T) {
	ctx := context.Background()
	reads := map[string]func(tx backend.Tx, prefix string) bool{
		"Get": func(tx backend.Tx, prefix string) bool {
			e, _ := tx.Get(ctx, prefix+"token")
			return e != nil
		},
		"List": func(tx backend.Tx, prefix string) bool {
			page, _ := tx.List(ctx, backend.ListQuery{Prefix: prefix, Limit: 2})
			return len(page.Items) > 0 && page.Items[len(page.Items)-1].Name == prefix+"token"
		},
	}
	failures := map[string]func() error{"error": func() error { return errRefused }, "panic": func() error { panic(errRefused) }}
	for readName, has := range reads {
		for failureName, fail := range failures {
			for _, written := range []string{"", "elsewhere", "b/own"} {
				t.Run(fmt.Sprint(readName, " ", failureName, " ", written), func(t *testing.T) {
					store, calls := newStore(t), 0
					set(t, store, "b/token", "v")
					err := backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
						calls++
						if written != "" {
							require.NoError(t, tx.Put(ctx, written, fmt.Append(nil, calls), backend.PutOptions{}))
						}
						atA := has(tx, "a/")
						if calls == 1 {
							_, err := store.Txn(ctx, []backend.TxnOp{{Verb: backend.VerbDelete, Key: "b/token"}, {Verb: backend.VerbSet, Key: "a/token"}})
							require.NoError(t, err)
						}
						if atA == has(tx, "b/") {
							return fail()
						}
						return nil
					})
					require.NoError(t, err)
					require.Equal(t, 2, calls)
				})
			}
		}
	}
}

func TestTransactPassesOnAFailureOnConsistentReads(t *testing.T) {
	store, ctx := newStore(t), t.Context()
	for _, key := range []string{"d/1", "d/2", "d/3", "d/sub/1", "d/z"} {
		set(t, store, key, "v")
	}
	calls := 0
	work := func(tx backend.Tx) {
		calls++
		require.LessOrEqual(t, calls, 2, "the reads were consistent")
		require.NoError(t, tx.Delete(ctx, "d/1", backend.DeleteOptions{}))
		require.NoError(t, tx.Delete(ctx, "d/sub/1", backend.DeleteOptions{}))
		require.NoError(t, tx.Put(ctx, "d/25", []byte("new"), backend.PutOptions{}))
		for limit := range 7 {
			_, err := tx.List(ctx, backend.ListQuery{Prefix: "d/", Separator: "/", Limit: limit, Values: limit%2 == 0})
			require.NoError(t, err)
			_, err = tx.List(ctx, backend.ListQuery{Prefix: "d/", Bytes: 4 * limit})
			require.NoError(t, err)
		}
		for _, key := range []string{"d/1", "d/2", "d/25", "missing"} {
			_, err := tx.Get(ctx, key)
			require.NoError(t, err)
		}
	}
	refusal := errors.Join(errRefused, backend.ErrTxnConflict)
	require.Same(t, refusal, backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
		work(tx)
		return refusal
	}))
	require.PanicsWithValue(t, errRefused, func() {
		_ = backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
			work(tx)
			panic(errRefused)
		})
	})
	require.Equal(t, 2, calls)
	require.Equal(t, "v", valueOf(t, store, "d/1"))
	require.Empty(t, valueOf(t, store, "d/25"))
}

func TestTransactEndsTheTransactionItself(t *testing.T) {
	store, ctx := newStore(t), t.Context()
	for _, end := range []func(backend.Tx) error{
		func(tx backend.Tx) error { return tx.Commit(ctx) },
		func(tx backend.Tx) error { _ = tx.Rollback(ctx); return nil },
	} {
		err := backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
			require.NoError(t, tx.Put(ctx, "k", []byte("v"), backend.PutOptions{}))
			return end(tx)
		})
		require.ErrorIs(t, err, backend.ErrInvalid)
		require.Empty(t, valueOf(t, store, "k"))
	}
}

func TestTransactGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := backend.Transact(ctx, store, backend.TxOptions{ReadOnly: true}, func(tx backend.Tx) error {
			return tx.Put(ctx, "k", nil, backend.PutOptions{})
		})
		require.ErrorIs(t, err, backend.ErrTxnReadOnly)

		err = backend.Transact(ctx, store, backend.TxOptions{}, func(tx backend.Tx) error {
			_, err := tx.Get(ctx, "k")
			set(t, store, "k", "a rival's")
			return err
		})
		require.ErrorIs(t, err, backend.ErrTxnConflict)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
