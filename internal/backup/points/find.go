package points

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/backup"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
)

// Find returns the last point that is not after a time, or the last of all if that is zero. If that point, or one that it
// needs, is missing, the error names the nearest ones that remain.
func (c *Catalog) Find(ctx context.Context, ids backup.Identities, at time.Time) (*Point, error) {
	for {
		p, err := c.findListed(ctx, ids, at)
		var grew bool
		var listErr error
		switch {
		case errors.Is(err, errMissing), err == nil && c.window.lacks(p): // Only its increments can correct a snapshot's time.
			grew, listErr = c.listAround(ctx)
		case !c.hasIncrementUntil(at), err == nil && c.mayFollowHeld(p):
			grew, listErr = c.listEarlier(ctx)
		}
		if listErr != nil {
			return nil, listErr
		}
		if !grew {
			return p, err
		}
	}
}

// hasIncrementUntil reports whether an increment is listed that is not after a time. Otherwise the chain may have stayed
// with an earlier snapshot.
func (c *Catalog) hasIncrementUntil(at time.Time) bool {
	return slices.ContainsFunc(c.points, func(p *Point) bool { return !p.IsSnapshot() && (at.IsZero() || !p.At.After(at)) })
}

// errMissing follows the name of a file.
var errMissing = errors.New("is missing")

// findListed is like Find, but lists nothing.
func (c *Catalog) findListed(ctx context.Context, ids backup.Identities, at time.Time) (*Point, error) {
	for i, p := range slices.Backward(c.points) {
		if !at.IsZero() && p.At.After(at) {
			continue
		}
		if p.IsSnapshot() {
			c.learnTime(ctx, ids, p)
		}
		switch {
		case !at.IsZero() && p.At.After(at): // Its save began in time, but its cut may have the mistake.
			continue
		case !p.restorable():
			return nil, fmt.Errorf("%s %w%s", c.describeMissing(p), errMissing, c.nearest(ctx, ids, p.At))
		case p.At.Equal(at): // The operator has named this very point.
			return p, nil
		}
		if lost := c.missingAfter(i); lost != "" {
			return nil, fmt.Errorf("the increment %s %w%s", lost, errMissing, c.nearest(ctx, ids, at))
		}
		return p, c.checkOneChain(i)
	}
	return nil, fmt.Errorf("%s has nothing from %s or before%s", c.store.Path(""), FormatTime(at), c.nearest(ctx, ids, at))
}

// missingAfter names the increment that is missing between the point at position i and the next, if any. It may be the
// right one.
func (c *Catalog) missingAfter(i int) string {
	for _, next := range c.points[i+1:] {
		switch {
		case next.IsSnapshot():
		case c.points[i].IsSnapshot() && next.link.Number == 1: // An old snapshot remains without its increments.
			return ""
		case next.link.HasParent() && c.parentOf(next) == nil:
			return c.store.Path(next.link.ParentPattern())
		default:
			return ""
		}
	}
	return ""
}

// checkOneChain returns an error if two chains take turns before the point at position i. One of them is then that of a
// copy of the ring, as for a drill, and only the operator knows which.
func (c *Catalog) checkOneChain(i int) error {
	var ends []*Point // the last point of each chain, newest first
	for _, p := range slices.Backward(c.points[:i+1]) {
		switch seen := slices.IndexFunc(ends, func(end *Point) bool { return end.root == p.root }); {
		case c.points[i].At.Sub(p.At) > maxSilence:
			return nil
		case p.IsSnapshot():
		case p.root == p: // A saver that has lost its lock may leave the first file of a chain.
		case seen < 0:
			ends = append(ends, p)
		case seen < len(ends)-1:
			return fmt.Errorf("two copies of the ring have saved to %s at that time; give a copy its own ring_name or snapshot_dir. Choose "+
				"-at %s, from the snapshot %s, or -at %s, from the snapshot %s", c.store.Path(""),
				FormatTime(ends[0].At), ends[0].link.Base, FormatTime(ends[1].At), ends[1].link.Base)
		}
	}
	return nil
}

// learnTime reads the time of a snapshot's cut. If the file cannot be read, merging it says why.
func (c *Catalog) learnTime(ctx context.Context, ids backup.Identities, p *Point) {
	info, err := c.readInfo(ctx, ids, p)
	if err == nil && info.Time.After(p.At) {
		p.setTime(info.Time.Truncate(time.Millisecond).Add(time.Millisecond))
	}
}

// RingOf returns the backup.RingLabel of the ring that has saved a point, even if the names of the files lack it.
func (c *Catalog) RingOf(ctx context.Context, ids backup.Identities, p *Point) (string, error) {
	if c.Ring != "" {
		return c.Ring, nil
	}
	info, err := c.readInfo(ctx, ids, p)
	if err != nil {
		return "", fmt.Errorf("%s: %w", c.store.Path(p.File.Name), err)
	}
	return backup.RingLabel(info.RingID, info.RingName), nil
}

func (c *Catalog) readInfo(ctx context.Context, ids backup.Identities, p *Point) (*snapfile.Info, error) {
	f, err := c.store.Open(ctx, p.File.Name)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	return snapfile.ReadInfo(ids.Decrypt(f))
}

// keyFits reports whether the identities open the oldest or the newest file.
func (c *Catalog) keyFits(ctx context.Context, ids backup.Identities) bool {
	return slices.ContainsFunc([]*Point{c.Newest(), c.points[0]}, func(p *Point) bool {
		_, err := c.readInfo(ctx, ids, p)
		return err == nil
	})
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
	return "the increment " + c.store.Path(l.ParentPattern())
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

// routeTo returns the files that make up a whole point, beginning with a snapshot.
func routeTo(p *Point) (route []*Point) {
	for ; p != nil; p = p.previous {
		route = append(route, p)
	}
	slices.Reverse(route)
	return route
}
