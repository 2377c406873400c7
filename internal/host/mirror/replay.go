package mirror

import (
	"context"
	"maps"
	"math"
	"slices"
)

// A replayer is the state of a standby between its rounds.
type replayer struct {
	// candidates wait for their last segments, oldest first.
	candidates []candidate
	// segments are those of the last replay. The next one overlaps it.
	segments map[head][]Change
}

// A candidate is the draft of a round. It becomes a view with the segments after from, up to last.
type candidate struct {
	round *round
	draft *View
	from  head
	last  uint64
}

// follow ends the round of a standby. It publishes the draft if the storage was quiet, and otherwise the newest
// candidate whose segments have been stored.
func (c *copier) follow(ctx context.Context, r *round) error {
	quiet := !r.changed || !Holds(Quiet)
	if quiet {
		c.replayer = replayer{}
		if err := c.publish(ctx, r, nil, nil); err != nil {
			return err
		}
	}
	from, keys := c.head, []string{headKey}
	if !quiet && c.cfg.Limits.CheckKey(from.lock.Key) == nil {
		keys = append(keys, from.lock.Key)
	}
	entries, err := c.getAll(ctx, keys, math.MaxInt)
	if err != nil {
		return err
	}
	to, _ := decodeSegment(entries[0])
	c.mu.Lock()
	c.head = to
	next := candidate{r, c.draft, from, to.n + 2}
	c.mu.Unlock()
	sameJournal := len(entries) == 2 && to.lock == from.lock && to.n >= from.n
	if !sameJournal || (!from.heldBy(entries[1]) && Holds(SameHolder)) {
		c.replayer = replayer{}
		return nil
	}
	if !Holds(MarkFirst) {
		next.from = to
	}
	if !Holds(PlusTwo) {
		next.last--
	}
	var ready *candidate
	c.candidates = append(slices.DeleteFunc(c.candidates, func(older candidate) bool {
		if older.last <= to.n {
			ready = &older
		}
		return older.last <= to.n || older.last == next.last
	}), next)
	if ready == nil || to.n-ready.from.n > slots {
		return nil
	}
	return c.replay(ctx, ready)
}

// replay publishes a candidate, unless one of its segments is missing.
func (c *copier) replay(ctx context.Context, ready *candidate) error {
	if c.segments == nil {
		c.segments = map[head][]Change{}
	}
	maps.DeleteFunc(c.segments, func(h head, _ []Change) bool { return h.lock != ready.from.lock || h.n <= ready.from.n })
	var keys []string
	for n := ready.from.n + 1; n <= ready.last; n++ {
		if _, ok := c.segments[head{ready.from.lock, n}]; !ok {
			keys = append(keys, slotKey(n))
		}
	}
	entries, err := c.getAll(ctx, keys, math.MaxInt)
	if err != nil {
		return err
	}
	for _, e := range entries {
		h, changes := decodeSegment(e)
		c.segments[h] = changes
	}
	var replayed []Change
	for n := ready.from.n + 1; n <= ready.last; n++ {
		changes, ok := c.segments[head{ready.from.lock, n}]
		if !ok && Holds(NoGap) {
			return nil
		}
		replayed = append(replayed, changes...)
	}
	c.breakKeepDraft(replayed)
	return c.publish(ctx, ready.round, ready.draft.With(replayed...), replayed)
}
