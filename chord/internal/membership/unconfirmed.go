package membership

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/reconfig"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// Only members plan ring changes, so a client has to ask them whether one waits for the operator. It does so
// in the background, because reporting its status must not block on other nodes.

// unconfirmedPollInterval is the minimum interval between a client's polls.
const unconfirmedPollInterval = 3 * time.Second

// unconfirmedPoll is the result of a client's poll.
type unconfirmedPoll struct {
	epoch  uint64
	at     time.Time
	change *ringadmin.ZoneChange // nil if none is waiting, or no member answered
}

// UnconfirmedChange returns the change that waits for the operator, or nil. It does not block, so on a client
// the result may be a few seconds old.
func (r *Reconfigurer) UnconfirmedChange() *ringadmin.ZoneChange {
	if p := r.polled.Load(); p != nil && p.epoch == r.core.State().Placement.Configuration().Epoch {
		return p.change
	}
	return r.localUnconfirmed()
}

// pollUnconfirmed asks the members for the change that waits for the operator. It sends nothing unless gossip
// suggests that there may be one.
func (r *Reconfigurer) pollUnconfirmed(conf *ring.Configuration) {
	if p := r.polled.Load(); p != nil && p.epoch == conf.Epoch && time.Since(p.at) < unconfirmedPollInterval {
		return
	}
	p := &unconfirmedPoll{epoch: conf.Epoch}
	if r.mayNeedConfirmation(conf) {
		var err error
		if p.change, err = r.findUnconfirmed(r.core.Context(), conf); err != nil {
			r.core.Log.Debug("could not check for a change that waits for confirmation", "error", err)
		}
	}
	p.at = time.Now()
	r.polled.Store(p)
}

// mayNeedConfirmation reports whether, according to gossip, a member has yet to move to its zone, or a node
// has yet to join a ring with zones.
func (r *Reconfigurer) mayNeedConfirmation(conf *ring.Configuration) bool {
	joins := func(g gossip.Node) bool {
		return g.Role == gossip.RoleMember && (g.State == gossip.Alive || g.State == gossip.Suspect) && !conf.New.Has(g.ID)
	}
	return len(reconfig.CompareZones(conf, r.announcedZones()).Moves) > 0 ||
		conf.New.HasZones() && slices.ContainsFunc(r.core.Gossip.Members(), joins)
}
