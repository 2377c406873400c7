package kv

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// node is a node that has only the components that these tests need.
type node struct {
	*ringtest.Node
	kv *Service
}

func attach(base *ringtest.Node) *node {
	n := &node{Node: base}
	lister := list.New(n.Core, n.Replica)
	lister.RegisterHandlers()
	n.kv = New(n.Core, n.Replica, lister, fencing.New(n.Core, n.Replica, lister), nil, Options{MaxSessions: MaxSessions})
	n.kv.RegisterHandlers() // A member forwards the transactions on a contended key.
	return n
}

// openRing starts a ring of members.
func openRing(t *testing.T, members int) []*node {
	t.Helper()
	return ringtest.Open(t, ringtest.Options{Members: members}, attach)
}
