package txn

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// failedNode is a node that refuses every change at once.
type failedNode struct{ stoppingNode }

func (*failedNode) Change(string, register.Change) (register.Result, error) {
	return register.Result{}, errors.New("this node has stopped serving")
}

func (n *failedNode) Later(do func(Registers)) {
	n.begun++
	if n.begun < 100 {
		do(n)
	}
}

// The node stops when only the status is left to delete. A retry would fail at once, again and again.
func TestCleanupEndsWithoutProgress(t *testing.T) {
	l := newWriteSet(ID{}, []string{"a", "b"}, 1)
	require.True(t, l.hasParts())
	l.cleared = len(l.parts)
	node := &failedNode{}
	l.later(node, func(r Registers) (bool, error) { return l.clear(r, true) })
	require.Equal(t, 1, node.begun)
}

// statusDownNode reaches the owners of all keys but those of a status.
type statusDownNode struct {
	*memRegisters
	begun int
}

func (n *statusDownNode) Later(do func(Registers)) {
	n.begun++
	if n.begun < 100 {
		do(n)
	}
}

func TestCleanupWithoutPartsEndsWithoutProgress(t *testing.T) {
	h, ids := abandon(t, 1)
	h.down[ids[0].Key()] = true
	l := newWriteSet(ids[0], []string{"k0"}, 100)
	node := &statusDownNode{memRegisters: h}
	l.later(node, func(r Registers) (bool, error) { return l.clear(r, true) })
	require.Equal(t, "x", string(h.values["k0"].Data))
	require.Equal(t, 2, node.begun, "only the first try makes progress")
}
