package cut

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// recentPasses is the number of times that members are asked which keys have changed. The second pass finds
// the writes that a member held back while it was paused and had not yet synced at the first pass.
const recentPasses = 2

// decideRecent decides the keys that changed around the instant. Views usually differ on those keys, and a
// hot key's lineage reaches back to the instant for only a few milliseconds. If a key cannot be decided,
// the caller has seen no data yet and can start over.
func (x *Reader) decideRecent() error {
	seen, scarce := map[string]bool{}, map[ring.Node][]string{}
	for range recentPasses {
		keys, err := x.Changed(x.members)
		if err != nil {
			return err
		}
		slices.Sort(keys)
		keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return seen[key] })
		for _, key := range keys {
			seen[key] = true
		}
		if err := x.decideAll(keys, scarce); err != nil {
			return err
		}
	}
	return x.keepData(scarce)
}

// decideAll records a decision for each of the sorted keys on which the views differ. If no quorum holds
// the decided write, it adds the key to scarce, under a member that does hold it.
func (x *Reader) decideAll(keys []string, scarce map[ring.Node][]string) error {
	held, err := x.lookUpOwners(keys)
	if err != nil {
		return err
	}
	return x.decideHeld(keys, held, scarce)
}

// lookUpOwners reads sorted keys, without their data, from the views of all their owners.
func (x *Reader) lookUpOwners(keys []string) (map[ring.Node]map[string]*cell, error) {
	ask, present := map[ring.Node][]string{}, setOf(x.members)
	for _, key := range keys {
		group := x.Placement().Group(key)
		for _, owner := range group.Owners() {
			if present[owner] {
				ask[owner] = append(ask[owner], key)
			}
		}
	}
	held, err := x.lookUp(ask, false)
	if err != nil {
		return nil, err
	}
	x.members = slices.DeleteFunc(x.members, func(m ring.Node) bool { return ask[m] != nil && held[m] == nil })
	return held, x.checkViews()
}

func (x *Reader) copiesIn(held map[ring.Node]map[string]*cell, key string) *copies {
	o := &copies{group: x.Placement().Group(key)}
	for _, m := range x.members {
		o.add(m, held[m][key])
	}
	return o
}

// decideHeld is decideAll for keys that have been looked up.
func (x *Reader) decideHeld(keys []string, held map[ring.Node]map[string]*cell, scarce map[ring.Node][]string) error {
	var open []string
	var differing []*copies
	for _, key := range keys {
		o := x.copiesIn(held, key)
		if c, ok := o.agreed(); !ok {
			open, differing = append(open, key), append(differing, o)
		} else if !o.unanimous() {
			x.decided.remember(key, c, false) // the quorum may lose a view later
		}
	}
	if len(open) == 0 {
		return nil
	}
	now, err := x.readCurrent(open...)
	if err != nil {
		return err
	}
	for i, key := range open {
		c, err := differing[i].resolve(&now[i], x.TombstonesRetained())
		if err != nil {
			return err
		}
		x.decided.remember(key, c, true)
		if c != nil && !c.hasData() {
			holder := differing[i].group.Owner(slices.Index(differing[i].all(), c))
			scarce[holder] = append(scarce[holder], key)
		}
	}
	return nil
}

// keepData copies the data of decided keys from the views that hold it, as far as memory allows, so that
// the reading survives the loss of those views.
func (x *Reader) keepData(keys map[ring.Node][]string) error {
	conf, present := x.Placement().Configuration(), setOf(x.members)
	ask := map[ring.Node][]string{}
	for _, member := range x.members {
		others := func(m ring.Member) bool { return m.ID.Node() != member && present[m.ID.Node()] }
		if len(keys[member]) == 0 || !conf.Covers(others) {
			continue // the loss of an essential view would end the reading anyway
		}
		slices.Sort(keys[member])
		ask[member] = slices.DeleteFunc(keys[member], func(key string) bool {
			c := x.decided.byKey[key].cell
			return c == nil || !x.decided.reserve(c.size+c.intentSize)
		})
	}
	held, err := x.lookUp(ask, true)
	for _, cells := range held {
		for key, c := range cells {
			x.decided.byKey[key] = decision{c, true}
		}
	}
	return err
}

// lookUp reads sorted keys from the views of members. The result omits members that do not answer, and keys
// that a view does not hold.
func (x *Reader) lookUp(keys map[ring.Node][]string, values bool) (map[ring.Node]map[string]*cell, error) {
	held, ask := map[ring.Node]map[string]*cell{}, map[ring.Node]*PageRequest{}
	for member, some := range keys {
		if len(some) > 0 {
			held[member], ask[member] = map[string]*cell{}, &PageRequest{Keys: some, Values: values}
		}
	}
	for len(ask) > 0 {
		replies, next := x.Pages(ask), map[ring.Node]*PageRequest{}
		for member, q := range ask {
			reply := replies[member]
			if reply == nil {
				delete(held, member)
				continue
			}
			rest, err := reply.collect(q, held[member])
			if err != nil {
				return nil, err
			}
			if len(rest) > 0 {
				next[member] = &PageRequest{Keys: rest, Values: values}
			}
		}
		ask = next
	}
	return held, nil
}

// collect adds the cells in a reply to a request for keys, and returns the keys that must be requested
// again. A page that is full omits the keys after Last.
func (p *PageReply) collect(q *PageRequest, cells map[string]*cell) (rest []string, err error) {
	rows, err := p.appendRows(nil)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		c := &cell{}
		if err := c.decode(r.payload); err != nil {
			return nil, err
		}
		c.Value.CloneData() // do not keep the page alive
		cells[string(r.key)] = c
	}
	last, found := slices.BinarySearch(q.Keys, p.Last)
	if !found {
		return nil, errPage
	}
	return q.Keys[last+1:], nil
}
