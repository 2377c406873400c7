package repair

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

func TestComparisonsFollowTheChanges(t *testing.T) {
	ringtest.Virtual(t, testComparisonsFollowTheChanges)
}

func testComparisonsFollowTheChanges(t *testing.T) {
	nodes := ringtest.Open(t, ringtest.Options{Members: 2}, attach) // anti-entropy is not started
	a, b, keys := nodes[0], nodes[1], ringtest.Keys("k/", 10)
	a.Fill(t, keys)
	awaitInSync(t, nodes, keys)
	a.repair.Status() // builds the pairs
	b.repair.Status()
	p, ctx := a.repair.pairs[b.Core.ID], t.Context()
	// turn runs a's next comparison, and returns its plan.
	turn := func() plan {
		t.Helper()
		todo, err := a.repair.planComparison(pairOf(ctx, a, b), p, p.returns)
		require.NoError(t, err)
		a.repair.compare(ctx, a.Core.State(), p)
		require.Zero(t, p.fails)
		require.Empty(t, append(a.repair.Status().Behind, b.repair.Status().Behind...))
		return todo
	}
	restart := func(n, partner *node) {
		n.repair.mu.Lock()
		defer n.repair.mu.Unlock()
		p := n.repair.pairs[partner.Core.ID]
		*p = pair{member: p.member, behind: true}
	}
	settle := func() {
		t.Helper()
		turn() // covers what the last comparison has copied
		todo := turn()
		require.True(t, todo.partial)
		require.Empty(t, todo.keys)
	}
	require.False(t, turn().partial)

	for i, missed := range []int{1001, 3} {
		settle()
		n, other := nodes[i], nodes[1-i]
		ringtest.CloneCell(t, []*core.Core{other.Core}, keys[i], missed)
		restart(n, other)
		require.Len(t, turn().keys, missed)
		require.Equal(t, missed, ringtest.CountCells(t, n.Core, keys[i]+"/"))
	}

	settle()
	ringtest.DropCells(t, b.Core, keys[:1])
	p.fullDue = time.Now()
	require.False(t, turn().partial, "a full comparison is due")
	awaitInSync(t, nodes, keys)

	settle()
	restart(a, b)
	restart(b, a)
	require.False(t, turn().partial, "neither member has a checkpoint")

	for _, v := range []*Version{&p.compared.Initiator, &p.compared.Partner} {
		settle()
		v.Log++
		require.False(t, turn().partial, "a log lacks the position")
	}

	settle()
	sealed := register.Attempt{Token: 9, Number: 1}
	require.NoError(t, b.fencing.Learn([]register.FenceEntry{{Key: "lock", Try: sealed, Sealed: sealed, By: []ring.Node{a.Core.ID.Node()}}}))
	require.False(t, turn().partial, "a fence has changed")

	settle()
	b.fencing.Vouched(&register.Cell{Value: register.Value{Tags: []register.Tag{{Fence: register.Fence{Key: "lock", Token: 1}}}}})
	require.False(t, turn().partial, "b saw a dead write")
}

func TestUnion(t *testing.T) {
	for _, tc := range []struct{ a, b, want []string }{
		{nil, nil, nil},
		{[]string{"a"}, nil, []string{"a"}},
		{[]string{"a", "b"}, []string{"a", "b"}, []string{"a", "b"}},
		{[]string{"a", "c", "d"}, []string{"b", "c", "e", "f"}, []string{"a", "b", "c", "d", "e", "f"}},
	} {
		require.Equal(t, tc.want, union(tc.a, tc.b))
		require.Equal(t, tc.want, union(tc.b, tc.a))
	}
}
