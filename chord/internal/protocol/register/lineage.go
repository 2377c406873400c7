package register

import (
	"slices"
	"time"
)

const (
	// maxLineage is the maximum number of writes in a lineage, in addition to those of the value's own
	// round.
	maxLineage = 16
	// lineageAge is the maximum age of a lineage entry, relative to the newest one. An indeterminate
	// operation that began earlier than that ends as Unknown. One older write is kept, so that the lineage
	// of an idle key reaches below every operation that begins later.
	lineageAge = time.Minute
)

// fate is the outcome of an indeterminate operation, according to one value.
type fate uint8

const (
	// fateUnknown means that the lineage is too short to tell.
	fateUnknown fate = 1 + iota
	// fateApplied means that the value is built on the operation.
	fateApplied
	// fateNotApplied means that the lineage reaches below the operation and does not contain it. Once the
	// round that found this is chosen, the operation can never take effect.
	fateNotApplied
)

// fateOf searches the lineage of v for an operation. The search ends at a write that is stamped below every
// stamp that the operation can have had, or at a write whose history the operation has already observed.
// For fateApplied, fateOf also returns the stamp of the operation's write.
func (v *Value) fateOf(o *op) (fate, Ballot) {
	if len(v.Lineage) == 0 {
		return fateNotApplied, Ballot{} // nothing was ever written here
	}
	for _, p := range v.Lineage {
		switch {
		case p.Op == o.id:
			return fateApplied, p.Write
		case p.Write.Time < max(o.id.Time, o.minStamp):
			return fateNotApplied, Ballot{}
		}
		for _, s := range o.observations {
			if s.write == p.Write || !holds(ruleSighting) {
				return s.fate, s.at
			}
		}
	}
	return fateUnknown, Ballot{}
}

// An observation records the result of fateOf for the value that one write produced. It stays valid whether
// or not that value is chosen, because each stamp is only ever sent with one lineage.
type observation struct {
	write Ballot
	fate  fate
	at    Ballot
}

// maxObservations is the number of observations that an operation keeps. It needs more than one, because
// the newest values may never be built on.
const maxObservations = 8

// observeProposal shows a value that another node proposes to the local operations that are forwarded, in
// a round or indeterminate. They can then track a key that changes more often than its lineage records.
func (s *Shard) observeProposal(key string, v *Value) {
	for _, o := range s.forwarded[key] {
		o.observe(v, true)
	}
	q := s.queues[key]
	if q == nil {
		return
	}
	q.contended = true
	for _, o := range q.ops {
		if o.indeterminate {
			o.observe(v, true)
		}
	}
	if r := q.round; r != nil {
		r.observeOwnValue()
		for _, o := range r.ops {
			o.observe(v, o.indeterminate || r.phase == phaseAccept)
		}
	}
}

// observeOwnValue shows the value that a round has proposed to its operations. A value that is built on it
// lists only the last of a large batch. Rounds that succeed undisturbed skip this work.
func (r *round) observeOwnValue() {
	if r.phase != phaseAccept || r.observed {
		return
	}
	r.observed = true
	for _, o := range r.ops {
		o.observe(&r.value, true)
	}
}

// observe records the fate of o according to v. If o has not been sent, it cannot be in any value that a
// round at this node can find, because an origin that has taken it back uses ballots above the window.
func (o *op) observe(v *Value, sent bool) {
	if slices.ContainsFunc(o.observations, func(s observation) bool { return s.write == v.Write() }) {
		return
	}
	f, at := fateNotApplied, Ballot{}
	if sent {
		f, at = v.fateOf(o)
	}
	if f != fateUnknown {
		o.observations = append(o.observations[max(len(o.observations)+1-maxObservations, 0):], observation{v.Write(), f, at})
	}
}

// lineageOrigin ends the lineage of a key that was created when no cell existed and none had been
// forgotten. It means that there was no earlier write. Otherwise the lineage ends with the floor at the
// time of creation; see round.emptyValue.
var lineageOrigin = Past{}

// extend returns the lineage of the value that w writes over v.
func (v *Value) extend(w Past) []Past {
	lin := make([]Past, 1, len(v.Lineage)+2)
	lin[0] = w
	if len(v.Lineage) == 0 {
		return append(lin, lineageOrigin)
	}
	return append(lin, v.Lineage...)
}

// trim shortens the lineage of v. It keeps the writes of the current round, whose stamps start at first,
// and earlier writes within the limits of maxLineage and lineageAge.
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
