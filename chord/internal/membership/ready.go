package membership

import "github.com/chord-plugin/chord-plugin/chord/ring"

// DelaysReadiness says why an orchestrator must not yet count on this starting member, or returns "". It applies only
// with a floor.
func (r *Reconfigurer) DelaysReadiness(conf *ring.Configuration, up func(ring.Member) bool) string {
	switch {
	case r.opts.Floor == 0:
	case len(r.membersAhead(conf)) > 0, !conf.New.Has(r.core.ID): // It may have been removed while it was down.
		return "this member is catching up with changes of the ring"
	case r.driver.AwaitsSpare(conf, up):
		return "the ring is still removing members that are down, and cannot spare another"
	}
	return ""
}
