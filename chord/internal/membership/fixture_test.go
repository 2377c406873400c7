package membership

import (
	"testing"

	"github.com/chord-plugin/chord-plugin/chord/internal/fencing"
	"github.com/chord-plugin/chord-plugin/chord/internal/list"
	"github.com/chord-plugin/chord-plugin/chord/internal/repair"
	"github.com/chord-plugin/chord-plugin/chord/internal/ringtest"
	"github.com/chord-plugin/chord-plugin/chord/internal/watch"
)

func TestMain(m *testing.M) { ringtest.Main(m) }

// node is a node that has only the components that these tests need.
type node struct {
	*ringtest.Node
	membership *Reconfigurer
}

func attach(base *ringtest.Node) *node {
	n := &node{Node: base}
	fencer := fencing.New(n.Core, n.Replica, list.New(n.Core, n.Replica))
	repairer := repair.New(n.Core, n.Replica, fencer, 4<<20)
	repairer.RegisterHandlers()
	n.membership = New(n.Core, n.Replica, fencer, repairer, watch.New(n.Core, n.Replica, list.New(n.Core, n.Replica), nil), Options{})
	n.membership.RegisterHandlers()
	return n
}

// openRing starts a ring of members.
func openRing(t *testing.T, members int) []*node {
	t.Helper()
	return ringtest.Open(t, ringtest.Options{Members: members}, attach)
}
