//go:build nodesim

package nodesim

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Storms damage any member at any time, so they can destroy most copies of a key. No ring recovers from that by itself.

// endIfBeyondRepair ends a run that is stuck while a damaged key has no quorum of readable copies, or while a quorum may
// have lost a key together with its name. The members' status must admit that.
func (w *world) endIfBeyondRepair() {
	if w.keepsCopies {
		return
	}
	if key, ok := w.keyWithoutQuorum(); ok {
		w.endBeyondRepair(fmt.Sprintf("most copies of %q are damaged or gone", key))
	}
	if hole, ok := w.holeWithoutNames(); ok {
		w.endBeyondRepair(fmt.Sprintf("a quorum has lost both cells and their keys in %q", hole))
	}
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
func (m *machine) hasLostNames() bool { return len(m.namelessHoles()) > 0 }

// namelessHoles returns the holes whose keys a member cannot list.
func (m *machine) namelessHoles() (holes []store.Hole) {
	s := m.core().Store
	if s == nil {
		return nil
	}
	for _, d := range s.Damage() {
		for _, hole := range d.Holes {
			if m.lacksNames(hole) {
				holes = append(holes, hole)
			}
		}
	}
	return holes
}

// lacksNames reports whether a member fails to list its keys in the range of a hole, which may be another member's.
func (m *machine) lacksNames(hole store.Hole) bool {
	s := m.core().Store
	if s == nil {
		return false
	}
	inHole := store.SkimOptions{After: hole.After, UpTo: hole.UpTo, Internal: true, Heads: true}
	_, err := s.Skim(within(callBound), inHole, func(*store.Row) error { return nil })
	return errors.Is(err, register.ErrUnreadable)
}

// holeWithoutNames looks for a hole whose keys too few members can list, even after all other repairs have finished. A
// write that only the rest have acknowledged would have left no trace, so the repair of that hole may not finish.
func (w *world) holeWithoutNames() (store.Hole, bool) {
	type gap struct {
		member string
		hole   store.Hole
		// lacking has the members that cannot list the hole's range now.
		lacking []string
	}
	var gaps []gap
	for _, m := range w.running() {
		for _, hole := range m.namelessHoles() {
			g := gap{member: m.name, hole: hole}
			for _, o := range w.running() {
				if o.lacksNames(hole) {
					g.lacking = append(g.lacking, o.name)
				}
			}
			gaps = append(gaps, g)
		}
	}
	repairable := func(g gap) bool {
		// A member can list the range again once its own gaps there are repaired.
		var lacking []string
		for _, other := range gaps {
			if slices.Contains(g.lacking, other.member) && overlap(g.hole, other.hole) {
				lacking = append(lacking, other.member)
			}
		}
		alone := !slices.ContainsFunc(lacking, func(name string) bool { return name != g.member })
		return alone || w.configuration().Covers(func(o ring.Member) bool { return !slices.Contains(lacking, o.Name) })
	}
	for len(gaps) > 0 {
		i := slices.IndexFunc(gaps, repairable)
		if i < 0 {
			return gaps[0].hole, true
		}
		gaps = slices.Delete(gaps, i, i+1)
	}
	return store.Hole{}, false
}

// overlap reports whether two holes have a part of their ranges in common.
func overlap(a, b store.Hole) bool { return beginsBefore(a, b) && beginsBefore(b, a) }

// beginsBefore reports whether a begins before b ends.
func beginsBefore(a, b store.Hole) bool { return b.UpTo == "" || a.After < b.UpTo }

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
