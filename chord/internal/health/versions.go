package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// refusedNodes returns the running nodes that the mesh refuses because of their release. Those of 0.7.0 work at the level
// of the ring, so they are refused for as long as that is below the base level.
func (mon *Monitor) refusedNodes() []gossip.Node {
	st := mon.core.State()
	belowBase := st != nil && st.Placement.Configuration().Level < mon.core.BaseLevel
	var refused []gossip.Node
	for _, g := range mon.core.Gossip.Members() {
		running := g.State == gossip.Alive || g.State == gossip.Suspect
		if running && (g.IsOutdated() || belowBase && strings.HasPrefix(g.Version, "0.7.")) {
			refused = append(refused, g)
		}
	}
	return refused
}

// versionProblems names the refusedNodes.
func (mon *Monitor) versionProblems() []problem.Problem {
	var names []string
	for _, g := range mon.refusedNodes() {
		names = append(names, fmt.Sprintf("%s (%s)", g.Name, g.Version))
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []problem.Problem{problem.VersionTooOld.New("this node refuses nodes that run a release before 0.7.0, or work "+
		"below ring level %d: %s. Stop all nodes of that release, and then start them with this version",
		mon.core.BaseLevel, strings.Join(names, ", "))}
}
