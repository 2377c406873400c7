package listing

// catchUpAndForget is catchUp for a scan whose caller needs no tombstones. There is no limit to those while a member
// is away, so the scan must not hold them all.
func (l *listing) catchUpAndForget() error {
	if l.recentlyCaughtUp() {
		return nil
	}
	if _, err := l.refresh(); err != nil {
		return err
	}
	if l.agreed.len >= l.forgetAt {
		l.forgetTombstones()
		l.forgetAt = 2 * l.agreed.len // each look passes over all keys
	}
	return nil
}

// forgetTombstones drops agreed tombstones from the answers, as if the members had collected them. A quorum
// that then agrees on the absence of a cell has accepted nothing above the tombstone, so the key is still deleted.
// The newest of each run of tombstones stays, because it may determine the index of the result.
func (l *listing) forgetTombstones() {
	if !l.worthForgetting() {
		return
	}
	var kept keyList
	var newest *knownKey
	endRun := func() {
		if newest != nil {
			kept.put(*newest)
			newest = nil
		}
	}
	stamp := func(k *knownKey) uint64 {
		_, stamp := l.visibleState(&k.cell)
		return stamp
	}
	for k := range l.agreed.all {
		if !l.mayForget(k) {
			endRun()
			kept.put(*k)
		} else if newest == nil || stamp(k) >= stamp(newest) {
			newest = k
		}
	}
	endRun()
	l.agreed = kept
	for _, a := range l.answers {
		cells := map[string]heldCell{} // a map does not shrink
		for key, c := range a.cells {
			if l.disputed[key] || kept.get(key) != nil {
				cells[key] = c
			}
		}
		a.cells = cells
	}
}

// forgetShare is the inverse of the share of the keys that forgetTombstones must drop to be worth a copy of the rest.
const forgetShare = 8

// worthForgetting reports whether forgetTombstones would drop enough keys.
func (l *listing) worthForgetting() bool {
	surplus, inRun := 0, false
	for k := range l.agreed.all {
		may := l.mayForget(k)
		if may && inRun {
			surplus++
		}
		inRun = may
	}
	return surplus*forgetShare > l.agreed.len
}

// mayForget reports whether a key is a tombstone that a request for changes has left untouched. A member may
// report a more recent one again, and would then seem to disagree with the others.
func (l *listing) mayForget(k *knownKey) bool {
	if !k.cell.isTombstone() || l.before == nil {
		return false
	}
	if _, changed := l.before[k.key]; changed {
		return false
	}
	if k.inSync || !holds(ruleForgetNewest) {
		return true
	}
	for _, a := range l.answers {
		if c := a.cells[k.key]; k.cell.accepted().Less(c.accepted()) {
			return false
		}
	}
	return true
}
