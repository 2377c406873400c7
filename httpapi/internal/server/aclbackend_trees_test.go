package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/apitest"
)

// boundedTrees is a backend that bounds the trees of a transaction. It counts only the items of the listings
// that the server makes.
type boundedTrees struct{ countedLists }

func (b boundedTrees) TxnWithin(ctx context.Context, ops []backend.TxnOp, treeBytes int) (*backend.TxnResult, error) {
	for _, op := range ops {
		tree, err := b.Recorder.List(ctx, backend.ListQuery{Prefix: op.Key, Values: true})
		if err != nil {
			return nil, err
		}
		if op.Verb == backend.VerbGetTree && tree.Size() > treeBytes {
			return nil, backend.Errorf(backend.TooLarge, op.Key, "the tree is too large")
		}
	}
	return b.Txn(ctx, ops)
}

func TestSmallTreesAreNotMeasured(t *testing.T) {
	var listed atomic.Int64
	n := serve(t, func(c *Config) { c.Backend = boundedTrees{countedLists{apitest.NewRecorder(t, c.Backend), &listed}} })
	n.handler.maxBytes = 3200
	require.Equal(t, 200, n.Send("PUT", "/v1/kv/t/k", strings.Repeat("v", 150)).Status)
	for _, c := range []struct {
		trees, status int
		measured      bool
	}{{1, 200, false}, {2, 200, true}, {30, 413, true}} {
		listed.Store(0)
		ops := strings.Repeat(`,{"KV":{"Verb":"get-tree","Key":"t/"}}`, c.trees)
		require.Equal(t, c.status, n.Send("PUT", "/v1/txn", "["+ops[1:]+"]").Status, "%d trees", c.trees)
		require.Equal(t, c.measured, listed.Load() > 0, "%d trees", c.trees)
	}
}
