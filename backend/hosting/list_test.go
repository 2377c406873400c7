package hosting

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// A listing that fails because of concurrent writes is retried.
func TestListingsAreRetried(t *testing.T) {
	b := &restless{Store: newMemory(), left: 3}
	names, err := storeOver(t, b).List(t.Context(), "", "", 0)
	require.NoError(t, err)
	require.Empty(t, names)
	require.Zero(t, b.left)
	b.left = 1 << 30
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = storeOver(t, b).List(ctx, "", "", 0)
	require.Error(t, err)
}

type restless struct {
	*memory.Store
	left int
}

func (r *restless) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if r.left > 0 {
		r.left--
		codes := []backend.Code{backend.Conflict, backend.NoQuorum, backend.UnknownOutcome}
		return nil, backend.Errorf(codes[r.left%len(codes)], q.Prefix, "it kept changing")
	}
	return r.Store.List(ctx, q)
}
