package vote

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// keyOf returns a new key with the given owners.
func (w *world) keyOf(owners ...*node) string {
	for i := 0; ; i++ {
		key := fmt.Sprint("key", len(w.shards), "/", i)
		if g := w.A.shard(key).Group(key); !slices.ContainsFunc(owners, func(n *node) bool { return g.Index(n.self) < 0 }) {
			w.shards[key] = len(w.shards) % keyShards
			return key
		}
	}
}

// overlappingKeys returns two keys whose only common owner is C.
func (w *world) overlappingKeys() (string, string) {
	return w.keyOf(w.A, w.B, w.C), w.keyOf(w.C, w.D, w.E)
}

// closeOneKey commits two keys, and has D and E settle their votes long after the others have closed theirs and
// restarted.
func (w *world) closeOneKey() {
	k, j := w.overlappingKeys()
	w.A.commitUnclosed(write(k, "1"), write(j, "1"))
	w.lose(w.A, w.D, w.E)
	w.delayed = nothing
	w.wait(w.A, w.B, w.C)
	for _, n := range w.members() {
		n.restart()
	}
	w.wait(w.members()...)
	w.getFrom(j, w.D, w.E)
}

func TestOnlyOwnersGetTheirParts(t *testing.T) {
	w := newScopedWorld(t)
	k, j := w.keyOf(w.B, w.C, w.D), w.keyOf(w.B, w.C, w.D)
	o := w.A.commit(write(k, "1"), read(j))
	w.exchange(w.members()...)
	require.Equal(t, register.Done, o.outcome)
	require.Equal(t, 3*3, w.sent)
	require.Empty(t, w.A.cells)
	require.Empty(t, w.E.storedVotes)
	require.NoError(t, w.verdict())
}

func TestReceiptsAreDiscardedTogether(t *testing.T) {
	w := newScopedWorld(t)
	k, j := w.overlappingKeys()
	for i := range 20 {
		w.A.commit(write(k, fmt.Sprint(i)), write(j, fmt.Sprint(i)))
		w.exchange(w.members()...)
	}
	require.Len(t, w.E.storedVotes, 20)
	w.sent = 0
	w.wait(w.members()...)
	require.Equal(t, 4*3, w.sent)
	require.NoError(t, w.verdict())
}

// Neither a status nor a receipt waits for an owner that was known to be down, even if the others have to settle.
func TestAbsentOwnerLeavesNothingBehind(t *testing.T) {
	w := newScopedWorld(t)
	k, j := w.overlappingKeys()
	up := []*node{w.A, w.B, w.C, w.D}
	w.E.down = true
	w.A.commit(write(k, "1"), write(j, "1"))
	w.A.restart()
	w.wait(up...)
	for _, n := range up {
		require.Empty(t, n.storedVotes, n.name)
		require.Empty(t, n.statuses(), n.name)
	}
	require.Equal(t, "1", w.getFrom(j, w.C, w.D).reads[j])
}

func TestMemberWithTooManyReceiptsRefuses(t *testing.T) {
	w := newScopedWorld(t)
	for i := range uint64(maxReceipts) {
		w.A.receipts[register.Ballot{Time: i}] = nil
	}
	require.Equal(t, register.NoQuorum, w.A.commit(write(w.key(w.A), "1")).outcome)
}

// Members drop their receipts when a ring change ends, so their positions no longer count for one that is behind.
func TestPositionsFromALaterEpochAreIgnored(t *testing.T) {
	w := newScopedWorld(t)
	k, j := w.overlappingKeys()
	w.A.commitUnclosed(write(k, "1"), write(j, "1"))
	w.lose(w.A, w.E)
	w.delayed = nothing
	w.reconfigure(w.joint(nil, w.B), w.members()...)
	w.finish(w.A, w.B, w.C, w.D)
	w.drop(func(*packet) bool { return true })
	w.E.timeOut()
	w.exchange(w.nodes...)
	require.False(t, w.E.openVotes()[0].hasStatus)
	require.NoError(t, w.verdict())
}
