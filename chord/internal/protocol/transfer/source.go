package transfer

import (
	"errors"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// source is a member that is copied from, with the notes that it has sent for keys that are not yet copied.
type source struct {
	name  string
	node  ring.Node
	met   bool
	bound uint64

	notes      []Note
	pageNotes  int    // number of notes in its last page
	next       string // its pages cover all keys up to this one
	end        bool   // it has sent its last page
	err        error  // error of the last request
	prefetched *pageResult

	failed int // consecutive failures
	skip   int // number of ranges to skip it for

	keys, scanned float64 // number of keys that it holds, and number that it has scanned
}

// newSources returns the members of Old other than self. A cell is copied from the first source that holds
// it, so the members in the zone of self come first.
func newSources(conf *ring.Configuration, self ring.Node) []*source {
	zones := map[ring.Node]string{}
	for _, side := range conf.Sides() { // a zone in New replaces the one in Old
		for _, m := range side.Members {
			zones[m.ID.Node()] = m.Zone
		}
	}
	var near, far []*source
	for _, m := range conf.Old.Members {
		switch g := (&source{name: m.Name, node: m.ID.Node()}); {
		case g.node == self:
		case zones[g.node] == zones[self]:
			near = append(near, g)
		default:
			far = append(far, g)
		}
	}
	return append(near, far...)
}

// pageResult is the page after a key, or the error from requesting it.
type pageResult struct {
	after string
	page  Page
	err   error
}

// covers reports whether the source has sent its page after a key.
func (g *source) covers(after string) bool { return g.end || g.next > after }

// fetch gets the source's next page, and skips the source for some ranges if that fails.
func (g *source) fetch(c *copier) {
	if g.err = g.nextPage(c); g.err != nil {
		g.skip = min(1<<g.failed, maxSkip)
		g.failed = min(g.failed+1, 8)
		return
	}
	g.failed, g.skip = 0, 0
}

func (g *source) nextPage(c *copier) error {
	if !g.met {
		bound, keys, err := c.r.Handshake(g.node)
		if err != nil {
			return err
		}
		g.met, g.bound, g.keys = true, bound, float64(keys)
	}
	if g.prefetched == nil || g.prefetched.after != c.After {
		g.prefetch(c, c.After)
	}
	page, err := g.prefetched.page, g.prefetched.err
	if g.prefetched = nil; err != nil {
		return err
	}
	if err := page.check(c.After); err != nil {
		return err
	}
	g.notes = nil
	g.add(c, &page)
	return nil
}

// check returns an error unless the page can follow a key.
func (p *Page) check(after string) error {
	if p.More && p.Next <= after || !ascending(after, p.Notes) {
		return errors.New("the page is out of order")
	}
	return nil
}

// add appends a page to the source's notes.
func (g *source) add(c *copier, page *Page) {
	if g.next < c.After { // it was skipped for some ranges
		g.scanned = max(g.scanned, c.Part*g.keys)
	}
	g.scanned += float64(page.Scanned)
	if len(g.notes) == 0 {
		g.notes = page.Notes
	} else {
		g.notes = slices.Concat(g.notes, page.Notes)
	}
	g.pageNotes, g.next, g.end = len(page.Notes), page.Next, !page.More
}

// runsLow reports whether the source's next page should be prefetched, given the number of notes that the
// current range consumes. A source therefore holds less than two pages.
func (g *source) runsLow(consumed int) bool {
	return !g.end && g.prefetched == nil && len(g.notes)-consumed < max(g.pageNotes, 1)
}

// refill appends the prefetched page of a source that still covers c.After. nextPage reports an error in that
// page once the copy needs it.
func (g *source) refill(c *copier) {
	p := g.prefetched
	if p == nil || p.err != nil || p.page.check(p.after) != nil {
		return
	}
	if n := len(g.notes); n > 0 && g.notes[n-1].Key > p.after {
		return // the previous page went beyond its end, so a key could appear twice
	}
	g.prefetched = nil
	g.add(c, &p.page)
}

// ascending reports whether the keys of notes are strictly ascending and all above from.
func ascending(from string, notes []Note) bool {
	for _, n := range notes {
		if n.Key <= from {
			return false
		}
		from = n.Key
	}
	return true
}

// prefetch requests the page after a key. refill or nextPage uses it.
func (g *source) prefetch(c *copier, after string) {
	page, err := c.r.Page(g.node, after, min(minPageTimeout<<g.failed, maxPageTimeout))
	g.prefetched = &pageResult{after, page, err}
}

// exclude excludes the source from the current range.
func (g *source) exclude() {
	g.notes, g.next, g.end, g.prefetched = nil, "", false, nil
	g.skip = min(1<<g.failed, maxSkip)
	g.failed = min(g.failed+1, 8)
}
