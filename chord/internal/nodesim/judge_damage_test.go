//go:build nodesim

package nodesim

import (
	"errors"
	"os"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/store"
)

// Storms damage any member at any time, so they can destroy most copies of a key. No ring recovers from that by itself.

// endIfBeyondRepair ends a run that is stuck while a damaged key has no quorum of readable copies. The members'
// status must admit that.
func (w *world) endIfBeyondRepair() {
	key, ok := w.keyWithoutQuorum()
	if !ok || w.keepsCopies {
		return
	}
	for _, m := range w.running() {
		if s := m.proc.node.Node().Health(); s.Quorum && !s.NeedsDamaged && !s.Halted {
			w.failf("health", "%s calls all keys available, but most copies of %q are damaged or gone", m, key)
		}
	}
	w.logf("BEYOND REPAIR: most copies of %q are damaged or gone", key)
	w.logEnd()
	os.Exit(0)
}

// keyWithoutQuorum looks for a key that some owner cannot read, and that too few of the others can.
func (w *world) keyWithoutQuorum() (string, bool) {
	members := slices.DeleteFunc(w.running(), func(m *machine) bool { return m.core().Store == nil || m.core().State() == nil })
	if len(members) == 0 || len(w.running()) < len(w.others()) {
		return "", false
	}
	placement := members[0].core().NewState(w.configuration()).Placement
	for _, key := range knownKeys(members) {
		group := placement.Group(key)
		var readable, damaged uint16
		for _, m := range members {
			owner := group.Index(m.core().ID.Node())
			_, _, err := m.core().Store.Load(key)
			switch {
			case owner < 0:
			case err == nil:
				readable |= 1 << owner
			case errors.Is(err, register.ErrUnreadable):
				damaged |= 1 << owner
			}
		}
		if damaged != 0 && !group.Quorum(readable) {
			return key, true
		}
	}
	return "", false
}

// knownKeys returns the keys that the members can still name, and one in each hole, whose names may be lost.
func knownKeys(members []*machine) (keys []string) {
	for _, m := range members {
		// A scan that fails has still named the keys before the damage.
		_, _ = m.core().Store.Skim(within(callBound), store.SkimOptions{Internal: true, Heads: true}, func(row *store.Row) error {
			keys = append(keys, string(row.Key))
			return nil
		})
		for _, d := range m.core().Store.Damage() {
			for _, hole := range d.Holes {
				keys = append(keys, hole.After+"\x00")
			}
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
