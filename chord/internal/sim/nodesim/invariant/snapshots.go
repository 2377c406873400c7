//go:build nodesim

package invariant

import (
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
)

// A view is the state of a member when it began to open its view for a snapshot.
type view struct {
	id        uint64
	accepts   int
	openVotes int
}

// OpenView notes the state of a member that has paused.
func (m *Monitor) OpenView(c *core.Core, id uint64) {
	if n := m.nodeOf(c.Store); n != nil {
		n.view = view{id, n.accepts, len(n.openVotes)}
	}
}

// Resume requires that a member which claims to have stayed paused has had no open vote, and has accepted nothing.
func (m *Monitor) Resume(c *core.Core, id uint64) func(stayedPaused func() bool) {
	n := m.nodeOf(c.Store)
	if n == nil || n.view.id != id {
		return func(func() bool) {}
	}
	accepts, openVotes := n.accepts-n.view.accepts, n.view.openVotes
	return func(stayedPaused func() bool) {
		if stayedPaused() && n.runs() && accepts+openVotes > 0 {
			m.failf("%s was paused for a snapshot, but had %d open votes and accepted %d cells", n, openVotes, accepts)
		}
	}
}
