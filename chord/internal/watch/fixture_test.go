package watch

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/feed"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// node is a node that has only the components that these tests need.
type node struct {
	*ringtest.Node
	feed  *feed.Feed
	watch *Watcher
}

func attach(base *ringtest.Node) *node {
	n := &node{Node: base}
	lister := list.New(n.Core, n.Replica)
	lister.RegisterHandlers()
	n.feed = feed.New(n.Core, n.Replica, lister)
	n.feed.RegisterHandlers()
	n.watch = New(n.Core, n.Replica, lister, n.feed)
	n.watch.RegisterHandlers()
	return n
}

// openRing starts a ring of members.
func openRing(t *testing.T, members int) []*node {
	t.Helper()
	nodes := ringtest.Open(t, ringtest.Options{Members: members}, attach)
	for _, n := range nodes {
		n.feed.Start()
		n.watch.Start()
	}
	return nodes
}
