package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// maxDirtyKeys is the number of keys beyond which two views are compared as a whole.
const maxDirtyKeys = 1 << 16

// dirtyKeys records the last round in which each key changed. The zero value is empty.
type dirtyKeys struct {
	rounds map[string]uint64
	// all is the last round in which there were too many keys, or 0.
	all uint64
}

func (d *dirtyKeys) add(changes []Change, round uint64) {
	if len(d.rounds) > maxDirtyKeys {
		*d = dirtyKeys{all: round}
	}
	if d.rounds == nil {
		d.rounds = map[string]uint64{}
	}
	for _, c := range changes {
		d.rounds[c.key] = round
	}
}

// take returns the keys, and forgets those that have not changed after the given round.
func (d *dirtyKeys) take(round uint64) (keys []string, all bool) {
	keys, all = slices.Collect(maps.Keys(d.rounds)), d.all != 0
	maps.DeleteFunc(d.rounds, func(_ string, last uint64) bool { return last <= round })
	if d.all <= round {
		d.all = 0
	}
	return keys, all
}

// publish gives the host the view of a round, and names the keys that have changed. If next is nil, the view is
// the draft. Otherwise, it is an earlier draft with the changes in replayed.
func (c *copier) publish(ctx context.Context, r *round, next *View, replayed []Change) error {
	c.breakTellAfter(ctx, r, replayed)
	swap, ok := c.swapView(r, next, replayed)
	if !ok {
		return nil
	}
	if r.listener != nil {
		if err := swap.tell(ctx, r.listener); err != nil {
			return err
		}
		r.listener.Confirm(r.began)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published = r.number
	return nil
}

// A viewSwap is the replacement of one view by another.
type viewSwap struct {
	// old is nil if there was no view.
	old, next *View
	// keys are those in which the views may differ, unless all is set.
	keys []string
	all  bool
	// bypassed is set if the host may hold something that old did not have.
	bypassed bool
}

// swapView replaces the view, unless the round has been overtaken.
func (c *copier) swapView(r *round, next *View, replayed []Change) (swap viewSwap, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.epoch != r.epoch {
		return viewSwap{}, false
	}
	firstOfTerm := r.term != nil && c.viewState != live
	if firstOfTerm && c.bypassedAt >= r.number && Holds(Floor) {
		return viewSwap{}, false
	}
	if next == nil {
		next = c.draft
	}
	if !Holds(Age) {
		r.began = time.Now()
	}

	swap = viewSwap{old: c.view, next: next}
	c.unpublished.add(replayed, c.begun+1) // The next view may not replay them.
	swap.keys, swap.all = c.unpublished.take(r.number)
	if c.viewState != live {
		swap.bypassed = c.bypassState != notBypassed
		c.bypassState = notBypassed
	}
	c.view, c.asOf = next, r.began
	if r.duty == standby {
		c.viewState = frozen
	} else {
		c.viewState = live
	}
	return swap, true
}

// tell names the keys that the host must drop.
func (s viewSwap) tell(ctx context.Context, l Listener) error {
	used := s.bypassed
	if s.bypassed && Holds(TellDirect) {
		used = l.Reset()
	}
	switch {
	case s.old == nil && used: // A host learns of some new keys only when they are named.
		return tellAll(ctx, l, newView(nil), s.next)
	case s.old == nil:
		return nil
	case s.all:
		return tellAll(ctx, l, s.old, s.next)
	default:
		return tell(ctx, l, s.old, s.next, s.keys)
	}
}

// tell names those of the keys in which two views differ.
func tell(ctx context.Context, l Listener, old, next *View, keys []string) error {
	var changed []string
	for _, key := range keys {
		was, err := old.find(key)
		if err != nil {
			return err
		}
		is, err := next.find(key)
		if err != nil {
			return err
		}
		if !was.sameVersion(is) {
			changed = append(changed, key)
		}
	}
	l.Changed(ctx, changed)
	return ctx.Err()
}

// tellAll names all keys in which two views differ.
func tellAll(ctx context.Context, l Listener, old, next *View) error {
	for q := (backend.ListQuery{Limit: backend.PageSize}); q.After != beyond; {
		was, err := old.List(q)
		if err != nil {
			return err
		}
		is, err := next.List(q)
		if err != nil {
			return err
		}
		q.After = min(lastName(was), lastName(is))
		keys := slices.DeleteFunc(append(was.Names(), is.Names()...), func(key string) bool { return key > q.After })
		slices.Sort(keys)
		if err := tell(ctx, l, old, next, slices.Compact(keys)); err != nil {
			return err
		}
	}
	return nil
}
