package salvage

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// decision is the value of a key.
type decision struct {
	value  register.Value
	quorum bool // of witnesses
	// doubts holds what the findings on ranges do not say.
	doubts []string
}

// decide chooses among the copies of a key.
func (s *salvager) decide(key string, copies []replica) (d decision) {
	var group ring.Group
	if s.placement != nil {
		group = s.placement.Group(key)
	}
	owner := make([]uint16, len(copies)) // each witness's bit in the group
	for i, dir := range s.dirs {
		if n := group.Index(dir.ID.Node()); n >= 0 && dir.intactAt(key) && !copies[i].invalid {
			owner[i] = 1 << n
		}
	}
	witnesses := func(match func(i int) bool) (set uint16) {
		for i, bit := range owner {
			if bit != 0 && match(i) {
				set |= bit
			}
		}
		return set
	}
	chosen := func(b register.Ballot) bool {
		return d.quorum && group.Quorum(witnesses(func(i int) bool { return copies[i].Accepted == b }))
	}
	if all := witnesses(func(int) bool { return true }); all != 0 {
		d.quorum = group.Quorum(all) || s.conf.Joint() && group.OldMajority(all)
	}
	if chosen(register.Ballot{}) {
		// Any other cell was never chosen, or its tombstone has been collected. But a member without
		// records of its peers cannot rule out that they are old copies.
		if witnesses(func(i int) bool { return copies[i].Value.Live && len(s.dirs[i].Peers) == 0 }) != 0 {
			d.doubts = append(d.doubts, "it is left out because only a minority holds it, which is wrong if the other directories are old copies")
		}
		return d
	}

	// fenced is the highest ballot that a fence may have killed, and safe the highest other one.
	var fenced, safe register.Ballot
	best, holder := &register.Cell{}, 0
	for i, dir := range s.dirs {
		c := &copies[i].Cell
		switch {
		case d.quorum && owner[i] == 0:
			continue
		case s.fences.Dead(dir.ID.Node(), &c.Value) && !chosen(c.Accepted):
			if fenced.Less(c.Accepted) {
				fenced = c.Accepted
			}
			// To a member that missed the fence, all writes of the previous holder look dead. Only one
			// that took part can tell them apart.
			if d.quorum || witnesses(func(w int) bool { return !s.fences.Dead(s.dirs[w].ID.Node(), &c.Value) }) != 0 {
				c = c.Value.Undo
			}
		case safe.Less(c.Accepted):
			safe = c.Accepted
		}
		if best.Accepted.Less(c.Accepted) || best.Accepted == c.Accepted && owner[i] != 0 {
			best, holder = c, i
		}
	}
	d.value = best.Value

	if !d.quorum && safe.Less(fenced) {
		d.doubts = append(d.doubts, "its last write came from a previous lock holder, and a fence may have rejected it; the write is "+included(best.Accepted == fenced))
	}
	// A witness without a cell has missed the write, unless the holder is an old copy. Members of versions
	// before 0.4.0 have no record that would rule that out.
	if d.value.Live && !chosen(best.Accepted) && witnesses(func(i int) bool {
		_, known := s.dirs[i].Peers[s.dirs[holder].ID]
		return copies[i].IsZero() && (owner[holder] == 0 || !known)
	}) != 0 {
		d.doubts = append(d.doubts, "it is included from "+s.dirs[holder].path+", but an intact owner lacks it, so it may have been deleted")
	}
	if !d.quorum && (s.conf != nil && !s.conf.Sides()[0].FullyReplicated() || slices.ContainsFunc(copies, func(c replica) bool { return c.invalid })) {
		d.doubts = append(d.doubts, "it has no quorum of intact copies")
	}
	return d
}

func included(yes bool) string {
	if yes {
		return "included"
	}
	return "left out"
}

// loadFences merges the fence tables with the fences' registers, which have a seal first.
func (s *salvager) loadFences() error {
	for _, d := range s.dirs {
		for i := range d.Fences {
			s.fences.Learn(&d.Fences[i])
		}
	}
	return s.eachValue(register.FencePrefix, prefixEnd(register.FencePrefix), false, func(key string, v *register.Value) error {
		if e, err := register.DecodeFenceEntry(v.Data); err == nil {
			s.fences.Learn(&e)
		} else {
			s.doubt(describeKey(key), "this fence cannot be read, so writes that it has rejected may be included")
		}
		return nil
	})
}
