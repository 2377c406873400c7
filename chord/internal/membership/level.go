package membership

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
)

// UpgradeBlockers describes the nodes that keep the ring from moving to the next level: members that do not
// support it or are down, and clients that it would shut out. A member that has just started also waits
// for clients that it has not heard of yet. It returns "" if there are none, or if this node supports no
// higher level.
func (r *Reconfigurer) UpgradeBlockers(conf *ring.Configuration) string {
	next := conf.Level + 1
	if next > r.core.Level {
		return ""
	}
	if next > r.core.AllowedLevel() {
		return fmt.Sprintf("level %d is held back by max_ring_level on %s; remove that setting from all members once you no longer need to roll back", next, r.core.Name)
	}
	memberLevels, clients := r.runningNodes(conf)
	var blockers []string
	for _, g := range clients {
		if g.Level < next {
			blockers = append(blockers, fmt.Sprintf("%s (%s, %s)", g.Name, g.Role, g.Version))
		}
	}
	for _, m := range conf.All() {
		if memberLevels[m.ID] < next {
			blockers = append(blockers, m.Name)
		}
	}
	if len(blockers) > 0 {
		return fmt.Sprintf("level %d is waiting for %s: each must be up and run %s", next, strings.Join(sorted(blockers), ", "), ring.VersionsFor(next))
	}
	if wait := r.clientWindow(); r.core.Store != nil && r.core.Uptime()-r.activatedAt < wait {
		return fmt.Sprintf("level %d is waiting for running clients to reconnect, until a member has been up for %v", next, wait)
	}
	return ""
}

// acceptableLevel returns the highest level that this member allows, and that shuts out no running client that it knows
// of. The member that raises the level may just have been cut off, and so take those clients for dead.
func (r *Reconfigurer) acceptableLevel(conf *ring.Configuration) int {
	level := r.core.AllowedLevel()
	if level <= conf.Level {
		return level
	}
	_, clients := r.runningNodes(conf)
	for _, g := range clients {
		level = min(level, g.Level)
	}
	return level
}

// runningNodes returns the level that each running member of conf supports, and all other running nodes.
func (r *Reconfigurer) runningNodes(conf *ring.Configuration) (memberLevels map[ring.ID]int, clients []gossip.Node) {
	memberLevels = map[ring.ID]int{}
	for _, g := range r.core.Gossip.Members() {
		if g.State != gossip.Alive && g.State != gossip.Suspect {
			continue
		}
		if _, member := conf.Member(g.ID); member {
			memberLevels[g.ID] = g.Level
		} else {
			clients = append(clients, g)
		}
	}
	return memberLevels, clients
}

// clientWindow returns how long a running client may need to find a member that has restarted. It allows as
// long for noticing that the previous process is gone as for contacting its address again.
func (r *Reconfigurer) clientWindow() time.Duration { return 2 * r.core.Gossip.RejoinWindow() }

// checkLevel returns an error if a node that announces the given level is too old for the ring.
func checkLevel(conf *ring.Configuration, level int) error {
	if level >= conf.Level {
		return nil
	}
	return fmt.Errorf("the ring is at level %d, which this node's version does not support; run %s", conf.Level, ring.VersionsFor(conf.Level))
}

func sorted(names []string) []string {
	slices.Sort(names)
	return names
}
