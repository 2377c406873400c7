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
	c.mu.Lock()
	if !Holds(TellAfter) && r.standby() {
		c.unpublished.add(replayed, r.number)
		keys, _ := c.unpublished.take(r.number)
		c.mu.Unlock()
		r.listener.Changed(ctx, keys)
		pause(ctx, standbyPause, nil)
		c.mu.Lock()
	}
	if c.epoch != r.epoch || r.term != nil && !c.live && c.directAt >= r.number && Holds(Floor) {
		c.mu.Unlock()
		return nil
	}
	if next == nil {
		next = c.draft
	}
	if !Holds(Age) {
		r.began = time.Now()
	}
	c.unpublished.add(replayed, c.begun+1) // The next view may not replay them.
	keys, all := c.unpublished.take(r.number)
	old, reset := c.view, c.readDirectly && !c.live
	c.readDirectly = c.readDirectly && c.live
	c.view, c.asOf, c.live, c.withdrawn = next, r.began, !r.standby(), false
	c.mu.Unlock()

	if l := r.listener; l != nil {
		used := reset && (!Holds(TellDirect) || l.Reset())
		var err error
		switch {
		case old == nil && used: // A host learns of some new keys only when they are named.
			err = tellAll(ctx, l, newView(nil), next)
		case old == nil:
		case all:
			err = tellAll(ctx, l, old, next)
		default:
			err = tell(ctx, l, old, next, keys)
		}
		if err != nil {
			return err
		}
		l.Confirm(r.began)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published = r.number
	return nil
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
