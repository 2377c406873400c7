package register

// apply runs the changes of the round on cell. If force is true, the result must be chosen at this ballot
// even if nothing changed, because the outcome of an indeterminate operation depends on it or because a
// rewrite was requested.
func (s *Shard) apply(r *round, cell Cell) (v Value, changed, force bool) {
	r.base = cell
	r.results = make([]Result, len(r.ops))
	r.wrote = make([]bool, len(r.ops))
	found := cell.Value
	if cell.IsZero() {
		found = r.emptyValue()
	}
	if v = found; !holds(ruleGone) {
		v = cell.Value
	}
	if !holds(ruleForgetFate) {
		found = cell.Value
	}
	for i, o := range r.ops {
		if o.ended {
			continue // it ended during the prepare phase, so it must not take effect now
		}
		w := Past{Write: r.stamp(s.cfg.Self, i), Op: o.id}
		force = force || o.force && !cell.IsZero()
		if o.indeterminate && holds(ruleReapply) {
			f, at := found.fateOf(o)
			if f == fateUnknown && s.neverChosen(r, o) {
				f = fateNotApplied
			}
			force = true
			switch f {
			case fateApplied:
				r.results[i] = o.resultOf(at, &v)
				continue
			case fateUnknown:
				final, repeatable := o.change.repeatable(&v)
				if !repeatable {
					r.results[i] = Result{Outcome: Unknown}
					continue
				}
				if final {
					r.results[i] = Result{Outcome: Done, Index: v.Index(), Value: v}
					continue
				}
			}
		}
		if _, _, old := s.fences.outdated(o.change.Fences); old {
			r.results[i] = Result{Outcome: Fenced}
			continue
		}
		before := v
		var did bool
		v, did, r.results[i] = o.change.Apply(v, w)
		if len(o.change.Fences) > 0 && did && taggedSize(v, cell.Value) > MaxCellData {
			v, did, r.results[i] = before, false, Result{Outcome: Oversized, Index: before.Index()}
		}
		if did && !s.hasRoom(r, o, &v) {
			v, did, r.results[i] = before, false, Result{Outcome: Overloaded}
		}
		r.wrote[i] = did
		changed = changed || did
	}
	if changed {
		v.trim(r.first)
		base := Cell{Accepted: cell.Accepted, Value: found}
		v = v.tagged(r.fences(), &base)
	}
	r.index = v.Index()
	return v, changed, force
}

// resultOf returns the result of an operation that took effect with the stamp at, possibly in another
// node's round. v is the current value.
func (o *op) resultOf(at Ballot, v *Value) Result {
	for _, sent := range o.sent {
		if sent.write == at {
			return sent.res
		}
	}
	switch o.change.Kind {
	case Nudge, Commit, Abort, Renew, End, Beat:
		if v.Live { // these kinds return the current value
			return Result{Outcome: Done, Index: v.Index(), Value: *v}
		}
	case Place:
		if v.Intent != nil && v.Intent.Txn == o.change.Txn {
			return v.placeResult()
		}
	case Pop:
	default:
		if o.change.MayKeepIndex && v.Stamp() < at.Time { // no write since has been visible, including this one
			return Result{Outcome: Done, Index: v.Index(), Value: v.Head()}
		}
		return Result{Outcome: Done, Index: at.Time}
	}
	return Result{Outcome: Unknown} // it took effect, but this node does not know its result
}
