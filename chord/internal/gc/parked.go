package gc

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/store"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const (
	// minParkedAge leaves time for the statuses of slightly earlier votes to arrive.
	minParkedAge = 2 * recoveryInterval
	// stuckAge is the age from which a status is parked even if its owners are up. They have all had their turn
	// by then, so it waits for a voter.
	stuckAge = (ring.MaxReplicas + 1) * statusTombstoneAge
)

// parkedStatuses tracks the statuses of votes that recovery does not scan again. While a member is down, each
// vote that involves it writes a status, and a tombstone is collected only when all of its owners are up. The keys
// sort by time, so one key separates those statuses from the recent ones.
type parkedStatuses struct {
	upTo      string // the last parked key, or ""
	placement *ring.Placement
	down      []ring.Node
}

// update records which members are down. If one has returned or the ring has changed, it releases all statuses
// and returns true.
func (p *parkedStatuses) update(placement *ring.Placement, usable func(ring.Node) bool) (released bool) {
	down := slices.DeleteFunc(placement.Configuration().Nodes(), usable)
	returned := slices.ContainsFunc(p.down, func(n ring.Node) bool { return !slices.Contains(down, n) })
	if released = p.upTo != "" && (returned || placement != p.placement); released {
		p.upTo = ""
	}
	p.placement, p.down = placement, down
	return released
}

// extend parks the statuses in the page that follows the key after, up to the first that may yet be collected.
func (p *parkedStatuses) extend(after string, page []store.KeyCell, now time.Time) {
	if len(p.down) == 0 || after > max(p.upTo, register.VotePrefix) {
		return
	}
	for i := range page {
		c := &page[i]
		if !strings.HasPrefix(c.Key, register.VotePrefix) {
			continue
		}
		g, age := p.placement.Group(c.Key), now.Sub(register.TimeOf(c.Cell.Value.Write().Time))
		ownerDown := slices.ContainsFunc(p.down, func(n ring.Node) bool { return g.Index(n) >= 0 })
		if age < minParkedAge || !ownerDown && age < stuckAge {
			return
		}
		p.upTo = c.Key
	}
}
