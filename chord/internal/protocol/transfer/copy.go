package transfer

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Ring is the environment that the procedure runs on, within one joint configuration. A member in another
// epoch answers with an error. Nothing from a member may be used until the fences that it knows of are
// durable at this member.
type Ring interface {
	// Handshake returns an upper bound on the timestamps that a member promised in earlier epochs, and its
	// approximate number of keys.
	Handshake(member ring.Node) (bound, keys uint64, err error)
	// Page lists a member's durable cells, after a key, that this member will own. It fails if the member
	// does not answer within timeout.
	Page(member ring.Node, after string, timeout time.Duration) (Page, error)
	// Cells returns a member's current cells for a nonempty prefix of keys. A cell that no longer exists is
	// nil.
	Cells(member ring.Node, keys []string) ([]*register.Cell, error)
	// Accepted returns the ballots of this member's cells for the given keys, or zero for a key without a
	// cell.
	Accepted(keys []string) ([]register.Ballot, error)
	// Store stores cells at this member. It returns nil once each cell is durable or a round has decided its
	// key.
	Store(cells []Offer) error
	// Settle runs a round for each key for which this member holds a write of a former lock holder that it
	// considers dead.
	Settle() error
	// Promise durably promises all ballots up to bound, for every key.
	Promise(bound uint64) error
	// Flush waits until everything that this member has accepted is durable.
	Flush() error
	// Checkpoint reports the progress of the copy.
	Checkpoint(p Progress)
	// Blocked reports the error that currently blocks the copy.
	Blocked(err error)
	// Lanes returns the number of parts of the next range that may be copied concurrently, at least one.
	// With more than one, the next pages are also prefetched.
	Lanes() int
	// Each calls do for 0 to n-1 concurrently and waits for the calls.
	Each(n int, do func(i int))
	// Sleep waits for about d. An error aborts the copy.
	Sleep(d time.Duration) error
}

// Progress is a checkpoint of the copy. It is valid within one epoch, even after a restart, provided that
// it is persisted only after all cells that were stored before it.
type Progress struct {
	// After is the key up to which everything has been copied.
	After string
	// Bound is an upper bound on the promises of the members that those keys were copied from.
	Bound uint64
	// Part is the completed fraction, from 0 to 1.
	Part float64
}

// Page lists some of a member's cells, in key order.
type Page struct {
	Notes []Note
	// Next is the last key that was scanned. More means that keys follow it.
	Next string
	More bool
	// Scanned is the number of keys that were scanned.
	Scanned uint64
}

// Note is the ballot at which a member accepted the cell of a key.
type Note struct {
	Key      string
	Accepted register.Ballot
}

// Offer is a cell that other members hold. Chosen means that a majority holds it.
type Offer struct {
	Key    string
	Cell   register.Cell
	Chosen bool
}

const (
	// minBackoff is the initial delay before required members are asked again. It is short because they are
	// usually just entering the epoch. It doubles, up to maxBackoff, until a range is complete.
	minBackoff = 10 * time.Millisecond
	maxBackoff = 200 * time.Millisecond
	// minPageTimeout is the initial timeout for a page. It doubles, up to maxPageTimeout, as long as the
	// member does not answer.
	minPageTimeout = time.Second
	maxPageTimeout = 10 * time.Second
	// maxSkip is the maximum number of ranges for which a member is skipped after repeated failures, unless
	// it is needed.
	maxSkip = 256
)

// Copy copies to the member self the keys that it will own after the joint configuration of p, and returns
// nil once it has all of them. It resumes at the checkpoint from.
func Copy(r Ring, p *ring.Placement, self ring.Node, from Progress) error {
	if !holds(ruleCopy) {
		return nil
	}
	conf := p.Configuration()
	c := &copier{r: r, p: p, sources: newSources(conf, self), Progress: from}
	if conf.Old.FullyReplicated() {
		c.majority = ring.Majority(len(conf.Old.Members))
	}
	for more := true; more; {
		var err error
		if more, err = c.step(); err != nil {
			return err
		}
	}
	return c.finish()
}

// copier is one run of the procedure.
type copier struct {
	r       Ring
	p       *ring.Placement
	sources []*source
	backoff time.Duration // the last backoff in this range
	// majority is the size of a majority of Old if all of its members own every key, and otherwise 0.
	majority int
	Progress
}

// step copies the next range and reports whether more ranges follow. An error aborts the copy.
func (c *copier) step() (more bool, err error) {
	if err := c.fetchPages(); err != nil {
		return false, err
	}
	upTo, more := c.rangeEnd()
	if err := c.copyRange(upTo, more); err != nil {
		return true, c.wait(err)
	}
	c.backoff = 0
	for _, g := range c.sources {
		if g.covers(c.After) {
			c.Bound = max(c.Bound, g.bound)
		}
	}
	if more {
		c.After = upTo
		c.Part = c.fractionDone()
		c.r.Checkpoint(c.Progress)
	}
	return more, nil
}

// wait reports what blocks the copy, and backs off.
func (c *copier) wait(held error) error {
	c.r.Blocked(held)
	c.backoff = min(max(2*c.backoff, minBackoff), maxBackoff)
	return c.r.Sleep(c.backoff)
}

// fetchPages gets the page after c.After from enough members.
func (c *copier) fetchPages() error {
	for needed := false; ; needed = true {
		var ask []*source
		skipped := false
		for _, g := range c.sources {
			switch {
			case g.covers(c.After):
				g.refill(c)
			case g.skip > 0 && !needed:
				g.skip--
				skipped = true
			default:
				ask = append(ask, g)
			}
		}
		c.r.Each(len(ask), func(i int) { ask[i].fetch(c) })
		missing := map[ring.Node]bool{}
		var held error
		for _, g := range c.sources {
			if !g.covers(c.After) {
				missing[g.node] = true
				if g.err != nil {
					held = fmt.Errorf("copying from %q: %w", g.name, g.err)
				}
			}
		}
		if c.canSpare(missing) {
			return nil
		}
		if skipped && !needed {
			continue
		}
		if err := c.wait(held); err != nil {
			return err
		}
	}
}

// canSpare reports whether a range may be copied without the missing sources. If this member is in Old, it
// counts as present, because it has its own cells.
func (c *copier) canSpare(missing map[ring.Node]bool) bool {
	conf := c.p.Configuration()
	switch {
	case !holds(ruleCovered):
		return len(missing) < len(conf.Old.Members)
	case conf.Forced:
		return len(missing) == 0 // no quorum is known to have everything
	}
	return conf.Old.Covers(func(m ring.Member) bool { return !missing[m.ID.Node()] })
}

// rangeEnd returns the last key that the pages of all responding sources cover, and whether more keys
// follow it.
func (c *copier) rangeEnd() (upTo string, more bool) {
	for _, g := range c.sources {
		if g.covers(c.After) && !g.end && (!more || g.next < upTo) {
			upTo, more = g.next, true
		}
	}
	return upTo, more
}

// fractionDone estimates the completed fraction from the responding sources that have more pages.
func (c *copier) fractionDone() float64 {
	sum, n := 0.0, 0
	for _, g := range c.sources {
		if g.keys > 0 && g.skip == 0 && !g.end {
			sum += min(g.scanned/g.keys, 1)
			n++
		}
	}
	if n == 0 {
		return c.Part
	}
	return max(c.Part, sum/float64(n))
}

// finish settles the dead writes at this member, takes over the promises of the sources, and makes
// everything durable.
func (c *copier) finish() error {
	forced := c.p.Configuration().Forced // dead writes were already reverted, and no round could decide them
	for {
		var err error
		if !forced && holds(ruleNothingDead) {
			err = c.r.Settle()
		}
		if err == nil {
			err = c.r.Promise(c.Bound)
		}
		if err == nil {
			err = c.r.Flush() // a cell that this member already had may not be durable yet
		}
		if err == nil {
			return nil
		}
		if err := c.wait(err); err != nil {
			return err
		}
	}
}
