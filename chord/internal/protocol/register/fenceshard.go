package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the shard's part in fencing: it chooses the base of a round among tagged cells,
// settles keys for a fence attempt, and reverts dead writes. The package comment explains why
// these rules are safe.

// candidate is a possible base for a round, taken from one promise.
type candidate struct {
	cell Cell
	// chosen is set if the cell is known to be chosen.
	chosen bool
	// unsealed names a lock whose fence must be sealed before the round can tell whether the cell counts.
	unsealed string
	// dead is set if the promise reported a dead write. cell is then the cell that the write replaced.
	dead bool
}

// candidateFor applies the fence table to a cell that node has accepted.
func (s *Shard) candidateFor(r *round, node ring.Node, cell Cell) (c candidate) {
	c = candidate{cell: cell, chosen: r.group.Quorum(r.agreeing(cell.Accepted))}
	if len(cell.Value.Tags) == 0 {
		return c
	}
	if c.chosen {
		c.cell.Value = cell.Value.settled()
		return c
	}
	v := &c.cell.Value
	v.Tags = slices.Clone(v.Tags)
	for i := range v.Tags {
		t := &v.Tags[i]
		switch s.fences.classify(t, node) {
		case tagDead:
			if !holds(ruleUndo) {
				return candidate{dead: true}
			}
			return candidate{cell: *cell.Value.Undo, chosen: true, dead: true}
		case tagUndecided:
			if s.settlesTag(r, t) {
				if t.Pass = s.fences[t.Key].Try; !holds(ruleSettleTag) {
					*v = v.settled()
					return c
				}
			} else {
				c.unsealed = t.Key
			}
		}
	}
	s.fences.Clean(node, v)
	if !holds(ruleKeepTag) {
		*v = v.settled()
	}
	return c
}

// settlesTag reports whether the round is settling values with tag t on behalf of the attempt in force.
func (s *Shard) settlesTag(r *round, t *Tag) bool {
	return slices.ContainsFunc(r.ops, func(o *op) bool {
		return !o.ended && o.settle == settleFor{t.Key, s.fences[t.Key].Try}
	})
}

// chooseBase returns the candidate with the highest ballot among the promises. Among copies of the same
// cell, it prefers one that is decided, and then one with fewer tags.
func (s *Shard) chooseBase(r *round) (best candidate) {
	best.chosen = r.group.Quorum(r.agreeing(Ballot{}))
	for i := range r.group.Len() {
		if r.yes>>i&1 == 0 || r.accepted[i].IsZero() {
			continue
		}
		c := s.candidateFor(r, r.group.Owner(i), r.cells[i])
		if c.dead {
			r.dead = true
			if c.cell.IsZero() {
				r.forgot = maxBallot(r.forgot, c.cell.Value.Write())
				best.chosen = best.chosen || best.cell.IsZero()
				continue
			}
		}
		switch c.cell.Accepted.Compare(best.cell.Accepted) {
		case 1:
			best = c
		case 0:
			best.chosen = best.chosen || c.chosen
			if best.unsealed != "" || len(c.cell.Value.Tags) < len(best.cell.Value.Tags) && c.unsealed == "" {
				chosen := best.chosen
				best, best.chosen = c, chosen
			}
		}
	}
	return best
}

// Settle gets the value of key chosen again, like Rewrite, on behalf of an installed fence attempt. It does
// so even if the value was written with an older token. The entry e holds that attempt and the previous
// seal. The result is Refused if a different attempt is in force at this shard; see Submit for the other
// outcomes.
//
// Only the node that made the attempt may call Settle. It may seal the attempt only after all of its Settle
// calls have ended, and the last one for each key has returned Done.
func (s *Shard) Settle(now Now, token uint64, key string, e FenceEntry, timeout time.Duration) {
	if !s.begin(now) {
		return
	}
	s.learnFence(&e)
	if known := s.fences[e.Key]; known.Try != e.Try || known.Sealed.Compare(e.Try) >= 0 {
		s.answerCaller(Result{Token: token, Outcome: Refused})
	} else {
		s.submit(&op{token: token, key: key, change: Change{Kind: Identity}, force: true, settle: settleFor{e.Key, e.Try}}, timeout)
	}
	s.drain()
}

// settleFor identifies the fence attempt on whose behalf an operation settles a key.
type settleFor struct {
	Key string
	Try Attempt
}

// Fence merges entries of the node's fence table into the shard. The node may report an entry as installed
// only after all of its shards have the entry, everything that they accepted earlier is durable, and the
// entry itself is durable.
func (s *Shard) Fence(now Now, entries []FenceEntry) {
	if !s.begin(now) {
		return
	}
	for i := range entries {
		s.learnFence(&entries[i])
	}
	s.drain()
}

// FenceOf returns the shard's entry for a lock, including the latest drop that it knows of.
func (s *Shard) FenceOf(lock string) FenceEntry {
	if e, ok := s.fences[lock]; ok {
		return e
	}
	return FenceEntry{Key: lock, Drop: s.fences.Drop()}
}

// receiveFences merges the entries that came with a message, and passes the new ones on in Ready.Learned.
func (s *Shard) receiveFences(entries []FenceEntry) {
	for i := range entries {
		if s.learnFence(&entries[i]) {
			s.ready.Learned = append(s.ready.Learned, s.FenceOf(entries[i].Key))
		}
	}
}

// mustSettle reports whether a round must decide between the local cell have and a copied cell before the
// copy can be adopted. That is the case if the copy may be dead, or if the local cell may be dead and would
// hide the copy.
func (s *Shard) mustSettle(have, cell *Cell) bool {
	if !holds(ruleAdoptUndecided) {
		return false
	}
	if !have.Accepted.Less(cell.Accepted) && s.fences.mayBeDead(s.cfg.Self, &have.Value) {
		return have.Value.Undo.Accepted.Less(cell.Accepted) && have.Accepted != cell.Accepted
	}
	_, _, refused := s.fences.refuses(&cell.Value, cell.Value.Write().Node)
	return refused && have.Accepted.Less(cell.Accepted)
}

// Clean removes settled tags from the value of a cell that is durable at this node, before the cell is sent
// to other members; see Fences.Clean.
func (s *Shard) Clean(v *Value) { s.fences.Clean(s.cfg.Self, v) }

// Revert replaces a dead write that this node has accepted for key with the cell that the write replaced. A
// quorum detects a dead write without help. After a forced removal, however, the one owner that accepted
// the write may be the whole quorum, and would consider it chosen.
//
// The owner keeps all of its promises. The result is Done once no dead write of the key remains on disk.
func (s *Shard) Revert(now Now, token uint64, key string) {
	if !s.begin(now) {
		return
	}
	s.revert(token, key)
	s.drain()
}

func (s *Shard) revert(token uint64, key string) {
	have, seq, ok := s.loadFor(token, key)
	if !ok {
		return
	}
	done := Result{Token: token, Outcome: Done}
	if !s.fences.Dead(s.cfg.Self, &have.Value) {
		if seq <= s.synced {
			s.answerCaller(done)
		} else {
			s.heldResults = append(s.heldResults, heldResult{seq, done})
		}
		return
	}
	undo := *have.Value.Undo
	floor := maxBallot(s.acceptor.promised(key, have.Accepted), ceiling(max(have.Accepted.Time, have.Value.Write().Time)))
	if floor.Time > s.durableMark {
		// A restart must not lower the floor, so the mark has to cover it first.
		if len(s.parked) >= s.cfg.MaxWaiting {
			s.answerCaller(Result{Token: token, Outcome: Overloaded})
			return
		}
		s.advanceMark(floor.Time)
		s.parked = append(s.parked, func() { s.revert(token, key) })
		return
	}
	s.reservations.take(key)
	if undo.IsZero() {
		s.acceptor.forget(key, floor)
		seq = s.write(Write{Key: key, Drop: true})
		s.addPending(key, Cell{}, seq)
	} else {
		s.acceptor.raise(floor)
		seq = s.storeCell(key, undo)
	}
	s.heldResults = append(s.heldResults, heldResult{seq, done})
}
