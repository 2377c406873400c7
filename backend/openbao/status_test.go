package openbao

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/openbao/openbao/sdk/v2/logical"
	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// statusOf returns the HTTP status with which OpenBao answers a storage error that a secrets engine wrapped.
func statusOf(err error) int {
	status, err := logical.RespondErrorCommon(&logical.Request{Operation: logical.UpdateOperation}, nil, fmt.Errorf("failed to write: %w", err))
	logical.AdjustErrorStatusCode(&status, err)
	return status
}

// A path that is too long does not exist, which OpenBao answers with 404, and a write of it gets 400.
func TestOversizedPathIsTheClientsError(t *testing.T) {
	each(t, func(t *testing.T, b physical.Backend) {
		ctx, long := t.Context(), "logical/kv/"+strings.Repeat("k", backend.DefaultMaxKeySize)
		tx, err := b.(physical.TransactionalBackend).BeginTx(ctx)
		require.NoError(t, err)
		readOnly, err := b.(physical.TransactionalBackend).BeginReadOnlyTx(ctx)
		require.NoError(t, err)
		for _, s := range []physical.Backend{b, tx, readOnly} {
			for _, key := range []string{long, long + "/k"} {
				e, err := s.Get(ctx, key)
				require.NoError(t, err)
				require.Nil(t, e)
			}
			names, err := s.List(ctx, long+"/")
			require.NoError(t, err)
			require.Empty(t, names)
		}
		for _, s := range []physical.Backend{b, tx} {
			for _, err := range []error{s.Put(ctx, &physical.Entry{Key: long}), s.Delete(ctx, long)} {
				require.ErrorIs(t, err, backend.ErrTooLarge)
				require.ErrorContains(t, err, "the key has 2059 bytes, but the limit is 2048")
				require.Equal(t, http.StatusBadRequest, statusOf(err))
			}
			require.Equal(t, http.StatusBadRequest, statusOf(s.Put(ctx, &physical.Entry{Key: "k", Value: make([]byte, backend.DefaultMaxValueSize+1)})))
		}
		require.NoError(t, tx.Put(ctx, &physical.Entry{Key: "k"}))
		require.NoError(t, tx.Commit(ctx), "the transaction is still usable")
		require.NoError(t, readOnly.Rollback(ctx))
		require.Equal(t, http.StatusInternalServerError, statusOf(tx.Commit(ctx)))
	})
}
