package membership

import (
	"fmt"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// A member that has left or was removed may be the only one that knows it. The others can read the final
// configuration only with a majority of Old, which may include this member. It therefore keeps running, and
// keeps its directory across restarts, until members that cover the ring have entered that configuration.

// removedReason is why a member stops that did not ask to leave.
const removedReason = "it was removed from the ring"

// endsMembership reports whether this node ceases to be a member between two configurations. A node whose join
// is rolled back has not been one.
func (r *Reconfigurer) endsMembership(from, to *ring.Configuration) bool {
	_, stays := to.Member(r.core.ID)
	return !stays && from.Sides()[0].Has(r.core.ID)
}

// Departing reports whether this node is no longer a member, but the ring may still need it.
func (r *Reconfigurer) Departing() bool {
	st := r.core.State()
	return st != nil && !st.Member && r.core.Store != nil && r.core.Store.Departing()
}

// finishDeparture releases this node if the ring can do without it, and otherwise says whom it is waiting for.
// conf is the node's current configuration, because the members that it left behind may have left in turn.
func (r *Reconfigurer) finishDeparture(conf *ring.Configuration) error {
	for id, reply := range r.RequestProgress(r.core.Context(), conf, nil) {
		if reply.Epoch >= conf.Epoch {
			r.informed[id] = true
		}
	}
	side := conf.Sides()[0]
	if !side.Covers(func(m ring.Member) bool { return r.informed[m.ID] }) {
		var late []string
		for _, m := range side.Members {
			if !r.informed[m.ID] {
				late = append(late, m.Name)
			}
		}
		return fmt.Errorf("this former member is waiting for %s to enter epoch %d; keep it running, and start those that are down", strings.Join(sorted(late), ", "), conf.Epoch)
	}
	if err := r.core.Store.SetDeparting(false); err != nil {
		return err
	}
	if !r.Leaving() {
		r.core.FailRemoved(removedReason)
	}
	return nil
}
