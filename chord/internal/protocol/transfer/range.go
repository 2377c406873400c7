package transfer

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// newest is the highest ballot of a key among the sources, and the sources that hold it.
type newest struct {
	Note
	holders []ring.Node
	inline  [3]ring.Node // inline storage for holders, sized for the smallest ring that tolerates a failure
}

func (n *newest) add(holder ring.Node, accepted register.Ballot) {
	if n.Accepted.Less(accepted) {
		n.Accepted, n.holders = accepted, n.holders[:0]
	}
	if n.Accepted == accepted {
		n.holders = append(n.holders, holder)
	}
}

// piece is a set of keys in a range that are copied from one source.
type piece struct {
	from *source
	keys []*newest
}

// lane is a part of a range that is copied concurrently with the other parts.
type lane struct {
	pieces []piece
	err    error
	by     *source // the source that failed, or nil if this member did
}

// copyRange copies the newest cells up to the key upTo, or all remaining cells if more is false. A source
// that fails to deliver its cells is excluded, and the range starts over.
func (c *copier) copyRange(upTo string, more bool) error {
	found, consumed := c.newestUpTo(upTo, more)
	maxLanes := c.r.Lanes()
	lanes := c.assignLanes(found, maxLanes)
	// The sources' pages end at different keys, and a range ends with the first of them. Refilling only that
	// source would take a round trip for each page of each source, so all that run low are refilled together.
	var ahead []*source
	for i, g := range c.sources {
		if maxLanes > 1 && more && g.covers(c.After) && g.runsLow(consumed[i]) {
			ahead = append(ahead, g)
		}
	}
	c.r.Each(len(ahead)+len(lanes), func(i int) {
		if i < len(ahead) {
			ahead[i].prefetch(c, ahead[i].next)
		} else {
			c.copyLane(&lanes[i-len(ahead)])
		}
	})
	for _, l := range lanes {
		if l.by != nil {
			l.by.exclude()
			return fmt.Errorf("copying from %q: %w", l.by.name, l.err)
		}
		if l.err != nil {
			return l.err
		}
	}
	for i, g := range c.sources {
		g.notes = g.notes[consumed[i]:]
	}
	return nil
}

// assignLanes divides the keys of a range among at most maxLanes lanes. Each key is copied from the first
// source that holds its newest cell. A lane takes a round trip for each of its sources, so it gets only one
// unless there are more sources than lanes.
func (c *copier) assignLanes(found []*newest, maxLanes int) (lanes []lane) {
	bySource := map[ring.Node][]*newest{}
	for _, n := range found {
		bySource[n.holders[0]] = append(bySource[n.holders[0]], n)
	}
	full := max(maxLanes-len(bySource)+1, 1) // the last piece of each source may be partial
	size, count := (len(found)+full-1)/full, 0
	for _, g := range c.sources {
		for keys := range slices.Chunk(bySource[g.node], max(size, 1)) {
			if count < maxLanes {
				lanes = append(lanes, lane{})
			}
			l := &lanes[count%maxLanes]
			l.pieces = append(l.pieces, piece{g, keys})
			count++
		}
	}
	return lanes
}

// newestUpTo returns the keys of a range in order, and the number of notes that it consumed from each
// source.
func (c *copier) newestUpTo(upTo string, more bool) (found []*newest, consumed []int) {
	consumed = make([]int, len(c.sources))
	maxNotes := 0 // the most notes of any source, which is often the number of keys
	for _, g := range c.sources {
		maxNotes = max(maxNotes, len(g.notes))
	}
	found = make([]*newest, 0, maxNotes)
	for free := []newest(nil); ; free = free[1:] {
		key, left := "", false
		for i, g := range c.sources {
			if consumed[i] < len(g.notes) && (!left || g.notes[consumed[i]].Key < key) {
				key, left = g.notes[consumed[i]].Key, true
			}
		}
		if !left || more && key > upTo {
			return found, consumed
		}
		if len(free) == 0 {
			free = make([]newest, max(maxNotes-len(found), len(found)/4, 1))
		}
		n := &free[0]
		n.Key, n.holders = key, n.inline[:0]
		for i, g := range c.sources {
			if consumed[i] < len(g.notes) && g.notes[consumed[i]].Key == key {
				n.add(g.node, g.notes[consumed[i]].Accepted)
				consumed[i]++
			}
		}
		found = append(found, n)
	}
}

func keysOf(found []*newest) []string {
	keys := make([]string, len(found))
	for i, n := range found {
		keys[i] = n.Key
	}
	return keys
}

// copyLane copies the cells of a lane that this member lacks.
func (c *copier) copyLane(l *lane) {
	for i := range l.pieces {
		if l.pieces[i].keys, l.err = c.missing(l.pieces[i].keys); l.err != nil {
			return
		}
	}
	for i := range l.pieces {
		if l.err = c.copyPiece(&l.pieces[i]); l.err != nil {
			l.by = l.pieces[i].from
			return
		}
	}
}

// missing returns the keys whose newest cell this member lacks.
func (c *copier) missing(found []*newest) (wanted []*newest, err error) {
	have, err := c.r.Accepted(keysOf(found))
	if err != nil {
		return nil, err
	}
	for i, n := range found {
		if have[i].Less(n.Accepted) {
			n.Key = strings.Clone(n.Key) // or a retained key would keep its whole page in memory
			wanted = append(wanted, n)
		}
	}
	return wanted, nil
}

// copyPiece copies the cells of a piece.
func (c *copier) copyPiece(p *piece) error {
	for found, keys := p.keys, keysOf(p.keys); len(keys) > 0; {
		cells, err := c.r.Cells(p.from.node, keys)
		if err != nil {
			return err
		}
		if len(cells) == 0 || len(cells) > len(keys) {
			return fmt.Errorf("received %d cells for %d keys", len(cells), len(keys))
		}
		offers := make([]Offer, 0, len(cells))
		for i, cell := range cells {
			switch {
			case cell != nil:
				offers = append(offers, c.offer(found[i], cell))
			case c.p.Configuration().Forced: // the copy was damaged, and another source may have the key
				return errors.New("it has dropped a cell that it had listed")
			default: // the source has collected or purged it in the meantime
			}
		}
		if err := c.r.Store(offers); err != nil {
			return err
		}
		found, keys = found[len(cells):], keys[len(cells):]
	}
	return nil
}

func (c *copier) offer(n *newest, cell *register.Cell) Offer {
	// The holders are members of Old. If all of those own every key, counting saves the lookup of the owners.
	held := c.majority > 0 && len(n.holders) >= c.majority || Chosen(c.p, n.Key, n.holders)
	return Offer{Key: n.Key, Cell: *cell, Chosen: held && cell.Accepted == n.Accepted} // the source may have accepted a newer cell since
}

// Chosen reports whether a cell that holders have at the same ballot may be stored unconditionally. That is
// the case if they are a majority of the key's owners, or if the change is forced, so that no quorum can
// decide.
func Chosen(p *ring.Placement, key string, holders []ring.Node) bool {
	if p.Configuration().Forced || !holds(ruleHeld) {
		return true
	}
	g := p.Group(key)
	var set uint16
	for _, h := range holders {
		if i := g.Index(h); i >= 0 {
			set |= 1 << i
		}
	}
	return g.OldMajority(set)
}
