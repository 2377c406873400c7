//go:build nodesim

package nodesim

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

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
	w.endBeyondRepair(fmt.Sprintf("most copies of %q are damaged or gone", key))
}

// judgeStuckRemoval ends a run whose forced removal keeps failing with err. Damage does not excuse that, because the
// removal drops the unreadable keys and names them. Only if a survivor has lost their names too may it refuse, and it
// must not have changed the ring.
func (w *world) judgeStuckRemoval(err error) {
	survivors := w.running()
	refused := strings.Contains(err.Error(), "cannot tell which keys are affected")
	if !refused || w.keepsCopies || !slices.ContainsFunc(survivors, (*machine).hasLostNames) {
		w.failf("progress", "the forced removal does not finish: %v", err)
	}
	for _, m := range survivors {
		if st := m.core().State(); st != nil && st.Placement.Configuration().Forced {
			w.failf("progress", "the forced removal has begun at %s, and is refused now: %v", m, err)
		}
	}
	w.endBeyondRepair("a survivor has lost both cells and their keys")
}

// hasLostNames reports whether a member has a hole whose keys it cannot list.
func (m *machine) hasLostNames() bool {
	s := m.core().Store
	if s == nil {
		return false
	}
	for _, d := range s.Damage() {
		for _, hole := range d.Holes {
			inHole := store.SkimOptions{After: hole.After, UpTo: hole.UpTo, Internal: true, Heads: true}
			_, err := s.Skim(within(callBound), inHole, func(*store.Row) error { return nil })
			if errors.Is(err, register.ErrUnreadable) {
				return true
			}
		}
	}
	return false
}

// endBeyondRepair ends the run, once it has checked that no member hides the loss.
func (w *world) endBeyondRepair(loss string) {
	for _, m := range w.running() {
		if s := m.proc.node.Node().Health(); s.Quorum && !s.NeedsDamaged && !s.Halted {
			w.failf("health", "%s calls all keys available, but %s", m, loss)
		}
	}
	w.logf("BEYOND REPAIR: %s", loss)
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

// knownKeys returns the keys that the members can still name.
func knownKeys(members []*machine) (keys []string) {
	for _, m := range members {
		// A scan that fails has still named the keys before the damage.
		_, _ = m.core().Store.Skim(within(callBound), store.SkimOptions{Internal: true, Heads: true}, func(row *store.Row) error {
			keys = append(keys, string(row.Key))
			return nil
		})
	}
	slices.Sort(keys)
	return slices.Compact(keys)
}
