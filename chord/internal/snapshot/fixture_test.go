package snapshot

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// node is a node that has only the components that these tests need.
type node struct {
	*ringtest.Node
	snapshot *Snapshotter
}

func attach(base *ringtest.Node) *node {
	n := &node{Node: base}
	lister := list.New(n.Core, n.Replica)
	lister.RegisterHandlers()
	n.snapshot = New(n.Core, n.Replica, lister, nil, nil, nil) // only a restore needs the last three
	n.snapshot.RegisterHandlers()
	return n
}

// openRing starts a ring of members.
func openRing(t *testing.T, members int) []*node {
	t.Helper()
	nodes := ringtest.Open(t, ringtest.Options{Members: members}, attach)
	for _, n := range nodes {
		t.Cleanup(n.snapshot.Close)
	}
	return nodes
}
