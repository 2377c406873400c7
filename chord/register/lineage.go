package register

import (
	"slices"
	"time"
)

const (
	// maxLineage bounds the writes that a value remembers besides those of its
	// own round.
	maxLineage = 16
	// lineageAge is how old a remembered write may be, seen from the newest: a
	// doubtful operation that began longer ago ends as unknown. One older write
	// is kept, so that the lineage of a key that rests reaches below any
	// operation that begins later.
	lineageAge = time.Minute
)

// fate is what a value tells of a doubtful operation.
type fate uint8

const (
	// fateUnknown: the lineage is too short to tell.
	fateUnknown fate = 1 + iota
	// fateHappened: the value is built on the operation.
	fateHappened
	// fateNever: the lineage reaches below the operation without it; once the
	// round that found this is chosen, it never will happen.
	fateNever
)

// fateOf looks for an operation in the lineage of v. A write stamped below all that the operation can
// have been stamped with ends the search, and so does one of which it was seen what it is built on.
// For fateHappened it returns the stamp of the write.
func (v *Value) fateOf(o *op) (fate, Ballot) {
	if len(v.Lineage) == 0 {
		return fateNever, Ballot{} // nothing was ever written here
	}
	for _, p := range v.Lineage {
		switch {
		case p.Op == o.id:
			return fateHappened, p.Write
		case p.Write.Time < max(o.id.Time, o.first):
			return fateNever, Ballot{}
		}
		for _, s := range o.seen {
			if s.write == p.Write || !holds(ruleSighting) {
				return s.fate, s.at
			}
		}
	}
	return fateUnknown, Ballot{}
}

// A sighting is what fateOf said of the value that a write left. That holds for good, whether the
// value is chosen or not: a stamp is sent on top of one lineage only.
type sighting struct {
	write Ballot
	fate  fate
	at    Ballot
}

// maxSightings is how many an operation remembers: the newest values may never be built on.
const maxSightings = 8

// sight shows a value that another node proposes to the operations here that are in a round, or in
// doubt. So they keep track of a key that changes more often than a lineage tells.
func (s *Shard) sight(key string, v *Value) {
	q := s.queues[key]
	if q == nil {
		return
	}
	for _, o := range q.ops {
		if o.doubt {
			o.sight(v, true)
		}
	}
	if r := q.round; r != nil {
		for _, o := range r.ops {
			o.sight(v, o.doubt || r.phase == phaseAccept)
		}
	}
}

// sight notes what v tells of o. Unless o was sent it is in no value that a round here can find: an
// origin that has taken it back uses ballots above the window.
func (o *op) sight(v *Value, sent bool) {
	f, at := fateNever, Ballot{}
	if sent {
		f, at = v.fateOf(o)
	}
	if f != fateUnknown {
		o.seen = append(o.seen[max(len(o.seen)+1-maxSightings, 0):], sighting{v.Write(), f, at})
	}
}

// origin ends the lineage of a key that was created where nothing was and nothing
// had been forgotten: below it there never was a write. Else the lineage ends with
// the floor under which the key was created; see round.nothing.
var origin = Past{}

// extend returns the lineage of a value written on top of v by w.
func (v *Value) extend(w Past) []Past {
	lin := make([]Past, 1, len(v.Lineage)+2)
	lin[0] = w
	if len(v.Lineage) == 0 {
		return append(lin, origin)
	}
	return append(lin, v.Lineage...)
}

// trim drops from v's lineage what is neither of the round that began above
// first nor young and near enough to be of use.
func (v *Value) trim(first uint64) {
	if len(v.Lineage) == 0 {
		return
	}
	newest := v.Lineage[0].Write.Time
	keep, older := 0, 0
	for _, p := range v.Lineage {
		if p.Write.Time < first {
			if older++; older > maxLineage {
				break
			}
		}
		keep++
		if p.Write.Time+ticks(lineageAge) < newest {
			break
		}
	}
	v.Lineage = slices.Clip(v.Lineage[:keep])
}

// Holds reports whether a value is a write, or may have been built on it.
//
// Deprecated: Holds also returns true for a write that is older than the lineage, whether or not
// that write took effect. Search Lineage instead, and treat its end as unknown.
func (v *Value) Holds(write Ballot) bool {
	for _, p := range v.Lineage {
		switch {
		case p.Write == write:
			return true
		case p.Write.Time < write.Time:
			return false
		}
	}
	return len(v.Lineage) > 0
}
