package cut

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// ErrUndecided means that a key's value at the instant cannot be determined. Retrying with a new instant
// usually succeeds. The error does not name the key, which the caller may not be allowed to see.
var ErrUndecided = errors.New("its value at the instant cannot be determined; try again")

// copies are the cells that the views of a key's owners hold.
type copies struct {
	group ring.Group
	// cells is indexed by owner. An entry is nil if the owner held nothing or its view was not read. empty
	// is the set of owners that held nothing.
	cells [ring.MaxGroup]*cell
	empty uint16
}

// add records a member's cell, or nil if it had none. It ignores members that do not own the key.
func (o *copies) add(member ring.Node, c *cell) {
	switch i := o.group.Index(member); {
	case i < 0:
	case c == nil:
		o.empty |= 1 << i
	default:
		o.cells[i] = c
	}
}

func (o *copies) all() []*cell { return o.cells[:o.group.Len()] }

// newest returns the cell with the highest ballot, or nil if no owner held one.
func (o *copies) newest() (best *cell) {
	for _, c := range o.all() {
		if c != nil && (best == nil || best.Accepted.Less(c.Accepted)) {
			best = c
		}
	}
	return best
}

// unanimous reports whether all views that were read hold the same ballot, or all hold nothing.
func (o *copies) unanimous() bool {
	newest := o.newest()
	return newest == nil || o.empty == 0 && !slices.ContainsFunc(o.all(), func(c *cell) bool { return c != nil && c.Accepted != newest.Accepted })
}

// agreed returns the cell that a quorum of owners held at the same ballot, which was therefore chosen at
// the instant. The cell is nil if a quorum held nothing. The same write at different ballots does not count
// as agreement, because another write at a ballot between them can still win.
func (o *copies) agreed() (c *cell, ok bool) {
	newest := o.newest()
	if newest == nil || o.group.Quorum(o.empty) {
		return nil, true // the minority's cell was never chosen, or is a collected tombstone
	}
	if !holds(ruleLineage) {
		return newest, true
	}
	for _, c := range o.all() {
		if c == nil {
			continue
		}
		var same uint16
		for i, other := range o.all() {
			if other != nil && (other.Accepted == c.Accepted || !holds(ruleBallots) && other.write() == c.write()) {
				same |= 1 << i
			}
		}
		if o.group.Quorum(same) {
			return c, true
		}
	}
	return nil, false
}

// holding returns a cell that contains a write, preferably with its data, or nil if no view has one.
func (o *copies) holding(write register.Ballot) (found *cell) {
	for _, c := range o.all() {
		if c != nil && c.write() == write && (found == nil || c.hasData()) {
			found = c
		}
	}
	return found
}

// resolve decides a key on which no quorum agrees, using its current value now. It returns nil if the key
// did not exist. fresh is the result of Ring.TombstonesRetained, called after now was read.
//
// The views include a quorum of the owners, so the newest cell is the write that was chosen at the instant,
// or is built on it. That write's stamp is therefore no higher than the newest cell's. resolve walks back
// through the lineage, and can skip writes with higher stamps. The first remaining write may be the chosen
// one. It is the answer if a view holds it, and otherwise the key is undecided.
func (o *copies) resolve(now *register.Value, fresh bool) (*cell, error) {
	undecided := func(why string) (*cell, error) {
		return nil, fmt.Errorf("a write to a key was in flight and %s, so %w", why, ErrUndecided)
	}
	// absent handles a key whose lineage begins after the instant. Unless the lineage proves that there was
	// no earlier write, the key may have existed at the instant, and may have been deleted and collected
	// since.
	absent := func(certain bool) (*cell, error) {
		if certain || fresh || !holds(ruleForgotten) {
			return nil, nil
		}
		return undecided("the key may have been deleted since")
	}
	if len(now.Lineage) == 0 {
		return absent(false)
	}
	newest := o.newest()
	for _, past := range now.Lineage {
		if past.Op.IsZero() { // not a write, but the marker at the start of a lineage
			return absent(past.Write.IsZero())
		}
		if c := o.holding(past.Write); c != nil {
			return c, nil
		}
		if past.Write.Time < newest.write().Time && holds(ruleNoGap) {
			return undecided("no view holds the write before it")
		}
	}
	if !holds(ruleTooOld) {
		return newest, nil
	}
	return undecided("the key has changed too often since")
}

// readCurrent reads the current values of keys on which no quorum of views agrees.
func (x *Reader) readCurrent(keys ...string) ([]register.Value, error) {
	values, err := x.ReadCurrent(keys)
	if err != nil {
		return nil, fmt.Errorf("cannot read the outcome of writes that were in flight at the instant: %w", err)
	}
	return values, nil
}
