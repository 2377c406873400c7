package txn

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/chord/register"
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
