package chord

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

// TestListTakesOneTrip times each way to list a prefix.
func TestListTakesOneTrip(t *testing.T) { ringtest.Virtual(t, testListTakesOneTrip) }

func testListTakesOneTrip(t *testing.T) {
	const roundTrip = 100 * time.Millisecond
	nodes := openRingWithLatency(t, 3, roundTrip/2, func(*Config) {})
	for _, key := range []string{"k/a", "k/b/c"} {
		put(t, nodes[0], key, "v")
	}
	limit := 100 // differs for each call, so that no listing is cached
	ways := map[string]func(ctx context.Context, n *Node) (items int, err error){
		"list": func(ctx context.Context, n *Node) (int, error) {
			res, err := n.List(ctx, backend.ListQuery{Prefix: "k/", Separator: "/", Limit: limit})
			if err != nil {
				return 0, err
			}
			return len(res.Items), nil
		},
		"get-tree": func(ctx context.Context, n *Node) (int, error) {
			res, err := n.TxnWithin(ctx, []backend.TxnOp{{Verb: backend.VerbGetTree, Key: "k/"}}, 1<<20)
			if err != nil {
				return 0, err
			}
			return len(res.Results), nil
		},
		"list in a transaction": func(ctx context.Context, n *Node) (int, error) {
			tx, err := n.Begin(ctx, backend.TxOptions{ReadOnly: true})
			if err != nil {
				return 0, err
			}
			res, err := tx.List(ctx, backend.ListQuery{Prefix: "k/", Values: true})
			if err != nil {
				return 0, err
			}
			return len(res.Items), tx.Commit(ctx)
		},
	}
	check := func(n *Node) {
		for name, list := range ways {
			eventually(t, func() bool {
				limit++
				start := time.Now()
				items, err := list(within(t, testTimeout), n)
				return err == nil && items == 2 && time.Since(start) < 2*roundTrip
			}, "%s at %s takes one round trip", name, n.cfg.Name)
		}
	}
	for _, n := range nodes {
		check(n)
	}
	require.NoError(t, nodes[2].Close())
	check(nodes[1])
}

func TestTxnWithin(t *testing.T) { ringtest.Virtual(t, testTxnWithin) }

func testTxnWithin(t *testing.T) {
	n := openRing(t, 3)[0]
	for _, key := range numberedKeys("k/", 10) {
		put(t, n, key, strings.Repeat("v", 1000))
	}
	ctx := within(t, testTimeout)
	ops := []backend.TxnOp{{Verb: backend.VerbSet, Key: "seen"}, {Verb: backend.VerbGetTree, Key: "k/"}}
	_, err := n.TxnWithin(ctx, ops, 9_000)
	require.Equal(t, backend.TooLarge, backend.CodeOf(err), "%v", err)
	e, err := n.Get(ctx, "seen", backend.GetOptions{})
	require.NoError(t, err)
	require.Nil(t, e, "a rejected transaction changes nothing")
	for _, treeBytes := range []int{100_000, 0} {
		res, err := n.TxnWithin(ctx, ops, treeBytes)
		require.NoError(t, err)
		require.Len(t, res.Results, 11)
	}
	_, err = n.TxnWithin(ctx, []backend.TxnOp{{Verb: backend.VerbDeleteTree, Key: "k/"}}, 1)
	require.NoError(t, err, "the bound applies only to get-tree")
}
