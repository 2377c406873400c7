package cut

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// pickKeys is how many keys Pick decides at a time, and pickBytes how much of their data it holds at a time.
	pickKeys  = 1024
	pickBytes = 4 << 20
)

// BeginPicking is Begin for a caller that uses only Pick. It reads no statuses in advance, because their tombstones
// pile up while a member is down.
func BeginPicking(r Ring, members []ring.Node) (*Reader, error) {
	x := newReader(r, members)
	return x, x.decideRecent()
}

// Pick calls take with what a snapshot holds for each of the sorted keys, which is nil if it omits the key. It reports
// whether it has met a commit that was in flight at the instant. Deciding that commit may have changed further keys.
func (x *Reader) Pick(keys []string, take func(key string, v *register.Value) error) (commitInFlight bool, _ error) {
	err := x.pickCells(keys, func(batch []picked) error {
		inFlight, err := x.pickStatuses(batch)
		if err != nil {
			return err
		}
		commitInFlight = commitInFlight || inFlight
		for _, p := range batch {
			if err := take(p.key, x.savedValue(p.cell)); err != nil {
				return err
			}
		}
		return nil
	})
	return commitInFlight, err
}

// picked is a key with its cell at the instant, which is nil if it had none.
type picked struct {
	key  string
	cell *cell
	// source is a member whose view has the cell's data, or zero if the cell includes it.
	source ring.Node
}

// savedValue returns the value that a snapshot holds for a cell, or nil.
func (x *Reader) savedValue(c *cell) *register.Value {
	if c == nil {
		return nil
	}
	v := c.Value.Old()
	if in := c.Value.Intent; in != nil && x.states[in.Txn] == register.Committed {
		v = c.Value.Applied()
	}
	endsWithSession := v.Holder() != "" && v.Delete
	if !v.Live || endsWithSession {
		return nil
	}
	return &v
}

// pickStatuses records the states of the transactions that have intents in a batch.
func (x *Reader) pickStatuses(batch []picked) (commitInFlight bool, _ error) {
	var keys []string
	for _, p := range batch {
		if p.cell == nil || p.cell.Value.Intent == nil {
			continue
		}
		id := p.cell.Value.Intent.Txn
		if _, known := x.states[id]; !known {
			keys = append(keys, id.Key())
		}
	}
	slices.Sort(keys)
	err := x.pickCells(slices.Compact(keys), func(statuses []picked) error {
		for _, p := range statuses {
			if p.cell == nil || !p.cell.Value.Live {
				continue
			}
			status, err := register.StatusOf(&p.cell.Value)
			if err != nil {
				return err
			}
			id, _ := register.ParseTxnKey(p.key)
			x.states[id] = status.State
			if status.State == register.Committed && x.decided.byKey[p.key].inFlight {
				commitInFlight = true
			}
		}
		return nil
	})
	return commitInFlight, err
}

// pickCells calls take with the cells of sorted keys, including their data, in batches of bounded size.
func (x *Reader) pickCells(keys []string, take func([]picked) error) error {
	for some := range slices.Chunk(keys, pickKeys) {
		rest, err := x.decideKeys(some)
		if err != nil {
			return err
		}
		for len(rest) > 0 {
			batch := rest[:countFitting(rest)]
			if err := x.fetchData(batch); err != nil {
				return err
			}
			if err := take(batch); err != nil {
				return err
			}
			clear(batch)
			rest = rest[len(batch):]
		}
	}
	return nil
}

// countFitting returns how many of the first cells make a batch.
func countFitting(all []picked) (n int) {
	for size := 0; n < len(all) && size < pickBytes; n++ {
		if c := all[n].cell; c != nil {
			size += c.size + c.intentSize
		}
	}
	return n
}

// decideKeys returns the cells of sorted keys at the instant, most of them without their data.
func (x *Reader) decideKeys(keys []string) ([]picked, error) {
	held, err := x.lookUpOwners(keys)
	if err != nil {
		return nil, err
	}
	disputed := slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		_, ok := x.knownCell(held, key)
		return ok
	})
	if err := x.decideHeld(disputed, held, map[ring.Node][]string{}); err != nil {
		return nil, err
	}
	all := make([]picked, len(keys))
	for i, key := range keys {
		c, ok := x.knownCell(held, key)
		if !ok {
			return nil, ErrUndecided // There was no room for the decision.
		}
		all[i] = picked{key: key, cell: c}
		if c == nil || c.hasData() {
			continue
		}
		holder := slices.IndexFunc(x.members, func(m ring.Node) bool { return held[m][key] != nil && held[m][key].write() == c.write() })
		if holder < 0 {
			return nil, ErrViewsLost
		}
		all[i].source = x.members[holder]
	}
	return all, nil
}

// knownCell returns the cell of a key that has been decided, or on which a quorum of the views agrees.
func (x *Reader) knownCell(held map[ring.Node]map[string]*cell, key string) (_ *cell, ok bool) {
	if d, decided := x.decided.byKey[key]; decided {
		return d.cell, true
	}
	return x.copiesIn(held, key).agreed()
}

// fetchData replaces the cells that lack their data.
func (x *Reader) fetchData(batch []picked) error {
	ask := map[ring.Node][]string{}
	for _, p := range batch {
		if p.source != 0 {
			ask[p.source] = append(ask[p.source], p.key)
		}
	}
	whole, err := x.lookUp(ask, true)
	if err != nil {
		return err
	}
	for i, p := range batch {
		if p.source == 0 {
			continue
		}
		batch[i].cell = whole[p.source][p.key]
		if batch[i].cell == nil {
			return ErrViewsLost
		}
	}
	return nil
}
