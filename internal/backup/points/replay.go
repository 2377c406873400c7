package points

import (
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

// An Event is what has happened to a key between two points.
type Event string

const (
	// Present is reported for each key of the first point.
	Present     Event = "present"
	Created     Event = "created"
	Overwritten Event = "overwritten"
	Deleted     Event = "deleted"
)

// A Change is an event that the point at After lacks, and that the point at Until has.
type Change struct {
	Key          string
	Event        Event
	After, Until time.Time
}

// Replay reports the changes up to a point, in the order of the points. It begins at the last point that is not after
// from, or else at the first of all, and returns its time. Where there are no increments, it compares the snapshots.
// It keeps the names of the selected keys in memory.
func (m *Merger) Replay(ctx context.Context, c *Catalog, from time.Time, end *Point, report func(Change)) (time.Time, error) {
	steps := c.stepsTo(ctx, m.Identities, from, end)
	r := &replay{keys: map[string]version{}, seed: maphash.MakeSeed(), steps: steps, report: report}
	x := &merge{Merger: m, ctx: ctx, catalog: c, sink: r}
	return steps[0].At, x.read(append(routeTo(steps[0]), steps[1:]...))
}

// stepsTo returns successive points up to end, which must be whole. It leaves out dead ends, and the snapshots that the
// increments pass by.
func (c *Catalog) stepsTo(ctx context.Context, ids backup.Identities, from time.Time, end *Point) (steps []*Point) {
	for p := end; p != nil; p = c.stepBefore(p) {
		if p.IsSnapshot() {
			c.learnTime(ctx, ids, p)
		}
		steps = append(steps, p)
		if !p.At.After(from) {
			break
		}
	}
	slices.Reverse(steps)
	return steps
}

// stepBefore returns the whole point that precedes a whole point, or nil.
func (c *Catalog) stepBefore(p *Point) *Point {
	if parent := c.parentOf(p); parent != nil && parent.isWhole() {
		return parent
	}
	if !p.IsSnapshot() {
		return p.previous
	}
	for _, earlier := range slices.Backward(c.points[:slices.Index(c.points, p)]) {
		if earlier.isWhole() {
			return earlier
		}
	}
	return nil
}

// A replay is a sink that compares each file with the state before it. An increment may also list unchanged keys.
type replay struct {
	keys map[string]version
	seed maphash.Seed
	// steps begins with the last point that has been reached, once begun is set. files counts the files read.
	steps  []*Point
	begun  bool
	files  int
	report func(Change)
}

// version has the hash of a key's entry, and the number of the last file that had the key.
type version struct {
	hash uint64
	file int
}

func (r *replay) add(e *jsonl.Entry) error {
	old, existed := r.keys[e.Key]
	if e.Deleted {
		if existed {
			r.remove(e.Key)
		}
		return nil
	}
	hash := maphash.Bytes(r.seed, e.Value) ^ e.Flags
	r.keys[e.Key] = version{hash, r.files}
	switch {
	case !existed:
		r.note(e.Key, Created)
	case old.hash != hash:
		r.note(e.Key, Overwritten)
	}
	return nil
}

func (r *replay) remove(key string) {
	delete(r.keys, key)
	r.note(key, Deleted)
}

func (r *replay) note(key string, event Event) {
	if r.begun {
		r.report(Change{Key: key, Event: event, After: r.steps[0].At, Until: r.steps[1].At})
	}
}

func (r *replay) endFile(p *Point) error {
	if p.IsSnapshot() {
		for key, v := range r.keys {
			if v.file != r.files {
				r.remove(key)
			}
		}
	}
	r.files++
	switch {
	case r.begun:
		r.steps = r.steps[1:]
	case p == r.steps[0]:
		r.begun = true
		for key := range r.keys {
			r.report(Change{Key: key, Event: Present})
		}
	}
	return nil
}
