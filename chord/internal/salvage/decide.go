package salvage

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// decision is the value of a key.
type decision struct {
	value  register.Value
	quorum bool // of witnesses
	// doubts holds what the findings on ranges do not say.
	doubts []string
}

// keyCopies holds the copies of one key, which correspond to salvager.dirs. The package comment says which
// directories are witnesses.
type keyCopies struct {
	*salvager
	copies []replica
	group  ring.Group
	// bits holds each witness's bit in the group, and 0 for the other directories.
	bits []uint16
	// quorum is set if the witnesses form a quorum. Only their copies count then.
	quorum bool
}

// choice is the newest cell that counts.
type choice struct {
	cell *register.Cell
	// holder is the directory that has it, a witness if possible.
	holder int
	// fenced is the highest ballot that a fence may have rejected, and unfenced the highest other one.
	fenced, unfenced register.Ballot
}

// decide chooses among the copies of a key.
func (s *salvager) decide(key string, copies []replica) decision {
	k := s.findWitnesses(key, copies)
	if k.isChosen(register.Ballot{}) {
		// Any other cell was never chosen, or its tombstone has been collected.
		return decision{quorum: true, doubts: k.doubtAbsence()}
	}
	c := k.chooseNewest()
	doubts := slices.Concat(k.doubtFence(c), k.doubtDeletion(c), k.doubtQuorum())
	return decision{value: c.cell.Value, quorum: k.quorum, doubts: doubts}
}

func (s *salvager) findWitnesses(key string, copies []replica) *keyCopies {
	k := &keyCopies{salvager: s, copies: copies, bits: make([]uint16, len(copies))}
	if s.placement != nil {
		k.group = s.placement.Group(key)
	}
	var all uint16
	for i, dir := range s.dirs {
		owner := k.group.Index(dir.ID.Node())
		if owner >= 0 && dir.intactAt(key) && !copies[i].invalid {
			k.bits[i] = 1 << owner
			all |= k.bits[i]
		}
	}
	if all != 0 {
		k.quorum = k.group.Quorum(all) || (s.conf.Joint() && k.group.OldMajority(all))
	}
	return k
}

func (k *keyCopies) isWitness(i int) bool { return k.bits[i] != 0 }

// witnesses returns the set of the witnesses that match.
func (k *keyCopies) witnesses(match func(i int) bool) (set uint16) {
	for i, bit := range k.bits {
		if bit != 0 && match(i) {
			set |= bit
		}
	}
	return set
}

func (k *keyCopies) anyWitness(match func(i int) bool) bool { return k.witnesses(match) != 0 }

// isChosen reports whether a quorum of witnesses has accepted b.
func (k *keyCopies) isChosen(b register.Ballot) bool {
	holders := k.witnesses(func(i int) bool { return k.copies[i].Accepted == b })
	return k.quorum && k.group.Quorum(holders)
}

// chooseNewest returns the cell with the highest ballot. A write that a fence has rejected counts as the cell that
// it replaced.
func (k *keyCopies) chooseNewest() choice {
	best := choice{cell: &register.Cell{}}
	for i := range k.copies {
		if k.quorum && !k.isWitness(i) {
			continue
		}
		cell := &k.copies[i].Cell
		mayBeRejected := k.looksRejected(i, cell) && !k.isChosen(cell.Accepted)
		if mayBeRejected {
			best.fenced = higher(best.fenced, cell.Accepted)
		} else {
			best.unfenced = higher(best.unfenced, cell.Accepted)
		}
		if mayBeRejected && k.provesRejection(cell) {
			cell = cell.Value.Undo
		}
		isNewer := best.cell.Accepted.Less(cell.Accepted)
		isSameAtWitness := best.cell.Accepted == cell.Accepted && k.isWitness(i)
		if isNewer || isSameAtWitness {
			best.cell, best.holder = cell, i
		}
	}
	return best
}

// looksRejected reports whether the fences count cell as a dead write if directory i has it.
func (k *keyCopies) looksRejected(i int, cell *register.Cell) bool {
	return k.fences.Dead(k.dirs[i].ID.Node(), &cell.Value)
}

// provesRejection reports whether the witnesses would have had cell if it had taken effect. To a member that missed
// a fence, all writes of the previous holder look dead. Only one that took part can tell them apart.
func (k *keyCopies) provesRejection(cell *register.Cell) bool {
	return k.quorum || k.anyWitness(func(i int) bool { return !k.looksRejected(i, cell) })
}

// doubtAbsence applies to a key that a quorum lacks. A witness that has it, but has no records of its peers, cannot
// rule out that they are old copies.
func (k *keyCopies) doubtAbsence() []string {
	if !k.anyWitness(func(i int) bool { return k.copies[i].Value.Live && len(k.dirs[i].Peers) == 0 }) {
		return nil
	}
	return []string{"it is left out because only a minority holds it, which is wrong if the other directories are old copies"}
}

// doubtFence applies if the newest write may have been rejected, and no quorum says so.
func (k *keyCopies) doubtFence(c choice) []string {
	if k.quorum || !c.unfenced.Less(c.fenced) {
		return nil
	}
	return []string{"its last write came from a previous lock holder, and a fence may have rejected it; the write is " +
		included(c.cell.Accepted == c.fenced)}
}

// doubtDeletion applies if a witness has no cell. It has missed the write, unless the holder is an old copy. Members
// of versions before 0.4.0 have no record that would rule that out.
func (k *keyCopies) doubtDeletion(c choice) []string {
	if !c.cell.Value.Live || k.isChosen(c.cell.Accepted) {
		return nil
	}
	holder := k.dirs[c.holder]
	mayBeNewer := func(i int) bool {
		_, knowsHolder := k.dirs[i].Peers[holder.ID]
		return k.copies[i].IsZero() && (!k.isWitness(c.holder) || !knowsHolder)
	}
	if !k.anyWitness(mayBeNewer) {
		return nil
	}
	return []string{"it is included from " + holder.path + ", but an intact owner lacks it, so it may have been deleted"}
}

// doubtQuorum applies to a key without a quorum, unless the findings on ranges say so already.
func (k *keyCopies) doubtQuorum() []string {
	ownersVary := k.conf != nil && !k.conf.Sides()[0].FullyReplicated()
	hasInvalidCopy := slices.ContainsFunc(k.copies, func(c replica) bool { return c.invalid })
	if k.quorum || (!ownersVary && !hasInvalidCopy) {
		return nil
	}
	return []string{"it has no quorum of intact copies"}
}

func higher(a, b register.Ballot) register.Ballot {
	if a.Less(b) {
		return b
	}
	return a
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
