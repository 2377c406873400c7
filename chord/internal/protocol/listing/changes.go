package listing

import (
	"iter"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// catchUpAfter is how long a scan runs before it asks the members for changes. Members remember only their
// most recent changes, across all keys, and this is a tenth of the time that a busy member needs to make
// that many.
const catchUpAfter = 100 * time.Millisecond

// catchUp merges the changes to the keys scanned so far, unless it has done so recently.
func (l *listing) catchUp() error {
	if l.recentlyCaughtUp() {
		return nil
	}
	_, err := l.refresh()
	return err
}

func (l *listing) recentlyCaughtUp() bool { return l.Now()-l.caughtUp < catchUpAfter }

// changesRequest returns the request for a member's changes since its last answer.
func (l *listing) changesRequest(member ring.Node) *ChangesRequest {
	return &ChangesRequest{Epoch: l.epoch(), Prefix: l.q.Prefix, After: l.from, Since: l.answers[member].counter, Values: l.q.Values}
}

// refresh asks the members for the changes since their last answers, and merges them. It returns the keys
// that may have changed by the time the request was sent.
func (l *listing) refresh() (moves []txn.KeyChange, err error) {
	l.caughtUp, l.instant = l.Now(), nil
	replies, err := l.Changes(l.participants(), l.changesRequest)
	if err != nil {
		return nil, err
	}
	changed := map[string]bool{}
	for _, key := range l.read { // these members may not be a quorum for a value that was read individually
		changed[key] = true
	}
	l.read = nil
	for m, a := range l.answers {
		reply := replies[m]
		if reply == nil || !reply.OK {
			return nil, errUnsettled
		}
		a.counter = reply.Counter
		for i := range reply.Cells {
			c := &reply.Cells[i]
			if l.wasSkipped(c.Key) || l.beyond(c.Key) {
				continue
			}
			l.unshare(c.Key)
			if err := l.take(a, c); err != nil {
				return nil, err
			}
			changed[c.Key] = true
		}
	}
	l.before = make(map[string]heldCell, len(changed))
	for _, key := range sorted(changed) {
		was, _ := l.agreedCell(key)
		wasDisputed := l.disputed[key]
		l.before[key] = was
		l.classify(key)
		is, known := l.agreedCell(key)
		switch {
		case wasDisputed: // the previous value is not known, so neither is whether it changed
			moves = append(moves, txn.KeyChange{Key: key})
		case known && l.q.Equivalent != nil && l.q.Equivalent(&was.full().Value, &is.full().Value):
		default:
			moves = append(moves, txn.KeyChange{Key: key, Before: was.full().Value, After: is.full().Value, Known: known})
		}
	}
	return moves, nil
}

// view returns the keys as hosts saw them at the instant of the last decideIntents, and the set of keys for which
// that cannot be determined. The sequence is valid until the next answers are merged. again holds the keys
// that are already known to be in that set.
func (l *listing) view(moves []txn.KeyChange, again map[string]bool) (seen iter.Seq[*knownKey], moved map[string]bool, err error) {
	unchanged, err := l.c.Unchanged(l, !l.q.Values, l.states, moves)
	if err != nil {
		return nil, nil, err
	}
	moved = again
	before := map[string]bool{} // keys that were unchanged at the instant, whatever their current value
	for i := range moves {
		if key := moves[i].Key; unchanged[i] && !again[key] {
			before[key] = true
		} else {
			moved[key] = true
		}
	}
	for key := range l.disputed {
		if !before[key] {
			moved[key] = true
		}
	}
	if len(moves) == 0 && len(moved) == 0 {
		return l.agreed.all, moved, nil
	}
	return func(yield func(k *knownKey) bool) {
		olds := sorted(before)
		for k := range l.agreed.all {
			for ; len(olds) > 0 && olds[0] <= k.key; olds = olds[1:] {
				if !yield(&knownKey{key: olds[0], cell: l.before[olds[0]]}) {
					return
				}
			}
			if !before[k.key] && !moved[k.key] && !yield(k) {
				return
			}
		}
		for _, key := range olds {
			if !yield(&knownKey{key: key, cell: l.before[key]}) {
				return
			}
		}
	}, moved, nil
}
