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

// oversizedTxns is a backend that counts its transactions, and fails each of them with TooLarge.
type oversizedTxns struct {
	backend.Backend
	backend.Transactional
	runs int
}

func (b *oversizedTxns) Txn(context.Context, []backend.TxnOp) (*backend.TxnResult, error) {
	b.runs++
	return nil, backend.Errorf(backend.TooLarge, "", "the transaction is too large")
}

func (b *oversizedTxns) TxnWithin(ctx context.Context, ops []backend.TxnOp, _ int) (*backend.TxnResult, error) {
	return b.Txn(ctx, ops)
}

func TestTxnIsRepeatedOnlyForItsTrees(t *testing.T) {
	inner := &oversizedTxns{}
	n := serve(t, func(c *Config) { inner.Backend = c.Backend })
	g := aclBackend{inner: inner, h: n.handler}
	tree := backend.TxnOp{Verb: backend.VerbGetTree, Key: "t/"}
	for name, c := range map[string]struct {
		ops  []backend.TxnOp
		runs int
	}{
		"a tree":                     {[]backend.TxnOp{tree}, 2},
		"a tree narrowed to one key": {[]backend.TxnOp{{Verb: backend.VerbGetOrEmpty, Key: "t/k"}}, 1},
		"an oversized value":         {[]backend.TxnOp{tree, {Verb: backend.VerbSet, Key: "k", Value: make([]byte, backend.MaxTxnSize+1)}}, 1},
	} {
		inner.runs = 0
		_, err := g.runTrees(t.Context(), c.ops)
		require.Equal(t, backend.TooLarge, backend.CodeOf(err), name)
		require.Equal(t, c.runs, inner.runs, name)
	}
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
