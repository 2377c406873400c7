package points

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/agent/backup"
	"github.com/chord-plugin/chord-plugin/internal/format/snapfile"
)

// Find returns the last point that is not after a time, or the last of all if that is zero. If that point, or one that it
// needs, is missing, the error names the nearest ones that remain.
func (c *Catalog) Find(ctx context.Context, ids backup.Identities, at time.Time) (*Point, error) {
	for i, p := range slices.Backward(c.points) {
		if !at.IsZero() && p.At.After(at) {
			continue
		}
		if p.IsSnapshot() {
			c.learnTime(ctx, ids, p)
		}
		switch next := c.points[i+1:]; {
		case !at.IsZero() && p.At.After(at): // Its save began in time, but its cut may have the mistake.
			continue
		case !p.restorable():
			return nil, fmt.Errorf("%s is missing%s", c.describeMissing(p), c.nearest(ctx, ids, p.At))
		case len(next) > 0 && !next[0].restorable() && !p.At.Equal(at): // The missing file may be the right one.
			return nil, fmt.Errorf("%s is missing%s", c.describeMissing(next[0]), c.nearest(ctx, ids, at))
		}
		return p, nil
	}
	return nil, fmt.Errorf("%s has nothing from %s or before%s", c.store.Path(""), FormatTime(at), c.nearest(ctx, ids, at))
}

// learnTime reads the time of a snapshot's cut. If the file cannot be read, merging it says why.
func (c *Catalog) learnTime(ctx context.Context, ids backup.Identities, p *Point) {
	f, err := c.store.Open(ctx, p.File.Name)
	if err != nil {
		return
	}
	defer f.Close() // read-only
	info, err := snapfile.ReadInfo(ids.Decrypt(f))
	if err == nil && info.Time.After(p.At) {
		p.At = info.Time.Truncate(time.Millisecond).Add(time.Millisecond)
	}
}

// describeMissing names the file for lack of which a point cannot be restored, as far as its name is known.
func (c *Catalog) describeMissing(p *Point) string {
	for p.link.Number > 1 && c.parentOf(p) != nil {
		p = c.parentOf(p)
	}
	l := p.link
	if l.Number == 1 {
		return "the snapshot " + c.store.Path(fmt.Sprintf("chord-%s-%s.snap*", l.Ring, l.Base))
	}
	return "the increment " + c.store.Path(fmt.Sprintf("inc-%s-%s-%06d-*-%s*", l.Ring, l.Base, l.Number-1, l.Parent))
}

// nearest returns a sentence for an error, with the points on either side of a time that have all their files.
func (c *Catalog) nearest(ctx context.Context, ids backup.Identities, at time.Time) string {
	var before, after *Point
	for _, p := range c.points {
		switch {
		case !p.restorable():
		case !p.At.After(at):
			before = p
		case after == nil:
			after = p
		}
	}
	var choices []string
	offer := func(p *Point, side string) {
		if p == nil {
			return
		}
		if p.IsSnapshot() {
			c.learnTime(ctx, ids, p)
		}
		choices = append(choices, fmt.Sprintf("the nearest %s point is -at %s", side, FormatTime(p.At)))
	}
	offer(before, "earlier")
	offer(after, "later")
	if len(choices) == 0 {
		return "; no other point can be restored"
	}
	return "; " + strings.Join(choices, ", and ")
}

// routeTo returns the files that make up a restorable point, beginning with a snapshot.
func routeTo(p *Point) (route []*Point) {
	for ; p != nil; p = p.previous {
		route = append(route, p)
	}
	slices.Reverse(route)
	return route
}
