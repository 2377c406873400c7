package cut

import "github.com/chord-plugin/chord-plugin/chord/ring"

// DecideAhead compares all views and decides the keys under a prefix on which they differ. That includes
// keys that did not change around the instant, because a member may have missed a write long before, or may
// hold one that never took effect. A caller that cannot retract its output should call DecideAhead first,
// and retry with a new instant after ErrUndecided or ErrViewsLost.
//
// DecideAhead stops after about the given number of pages of each view, or once a page's worth of keys
// differ. Later keys are decided when they are read.
func (x *Reader) DecideAhead(prefix string, pages int) error {
	m := &merge{Reader: x, prefix: prefix}
	m.openStreams(len(x.members))
	var differing []string
	for m.fills <= pages && len(differing) < pageNames {
		if err := m.fill(); err != nil {
			return err
		}
		key, ok, err := m.next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if _, known := x.decided.byKey[key]; !known && !m.same() {
			if o := m.copies(key); !o.unanimous() {
				differing = append(differing, key)
			}
		}
		m.advance(key)
	}
	scarce := map[ring.Node][]string{}
	if err := x.decideAll(differing, scarce); err != nil {
		return err
	}
	return x.keepData(scarce)
}
