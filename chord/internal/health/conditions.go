package health

import (
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// slowChecks is how many checks in a row must find a member lagging before it is reported as slow.
const slowChecks = 30

// gossipOnlyChecks is that number for a member that a node without a ring cannot reach. One that has just started is
// still being dialed.
const gossipOnlyChecks = 3

// conditionProblems has the kind, and the message for a member's name, by condition. Members that are down, full disks
// and wrong clocks are described in more detail elsewhere.
var conditionProblems = map[core.Condition]struct {
	kind   *problem.Kind
	format string
}{
	core.Unreachable: {problem.MemberUnreachable, "%q answers gossip, but not this node's requests. Check the firewall for the mesh port, the link's MTU and bandwidth, and the load on both machines. The log names any certificate that was refused"},
	core.Stalled:     {problem.MemberStalled, "the disk of %q is stalled, so the member cannot store writes. Check the disk; if it has failed, kill the member and start it on a new disk"},
	core.Rejoining:   {problem.MemberRejoining, "%q has restarted, and counts in no quorum until its peers have admitted it. If this lasts, its log says what it is waiting for"},
	core.Damaged:     {problem.MemberDamaged, "%q has damaged data, or its disk fails reads. It refills what is lost from the other owners, so keep them running, and check its disk"},
	core.Relayed:     {problem.MemberRelayed, "%q is running, but this node has no direct link to it. Check the network between the two, for both the gossip and the mesh port"},
	core.Slow:        {problem.MemberSlow, "%q is slow: its disk or link takes much longer than its distance explains. It still serves. Check its disk, network and load"},
}

// unhealthy returns the value of ringadmin.Status.Unhealthy.
func (mon *Monitor) unhealthy(conf *ring.Configuration, live liveness) (all []ringadmin.MemberCondition) {
	ownSkew, skews := mon.clocks.exceeding(mon.core.MaxClockDrift / 2)
	slow, refused := mon.slow.atLeast(slowChecks), mon.refusedNodes()
	for _, m := range conf.All() {
		c := live.conditions[m.ID]
		switch {
		case slices.ContainsFunc(refused, func(g gossip.Node) bool { return g.ID == m.ID }):
			continue // versionProblems says why it does not answer
		case c != core.Healthy:
		case skews[m.Name] != 0, ownSkew != 0 && m.ID == mon.core.ID, ownSkew == 0 && live.failed[m.ID]:
			c = core.WrongClock
		case slices.Contains(slow, m.ID):
			c = core.Slow
		default:
			continue
		}
		all = append(all, ringadmin.MemberCondition{Name: m.Name, Condition: string(c)})
	}
	slices.SortFunc(all, func(a, b ringadmin.MemberCondition) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(all) // a member and its replacement share a name
}

func memberProblems(unhealthy []ringadmin.MemberCondition) (all []problem.Problem) {
	for _, m := range unhealthy {
		if p, ok := conditionProblems[core.Condition(m.Condition)]; ok {
			all = append(all, p.kind.About(m.Name, p.format, m.Name))
		}
	}
	return all
}

// gossipOnlyMembers returns the names of the members that answer the gossip of a node without a ring, but not its requests.
func (mon *Monitor) gossipOnlyMembers() (names []string) {
	for _, member := range mon.core.Peers.ProbedWithoutRing() {
		if mon.core.Peers.Condition(member) == core.Unreachable {
			names = append(names, mon.core.NameOf(member))
		}
	}
	return names
}

// meshProblems gives a node without a ring the advice about unreachable members that it would get in a ring.
func (mon *Monitor) meshProblems() []problem.Problem {
	var unreachable []ringadmin.MemberCondition
	for _, name := range mon.gossipOnly.atLeast(gossipOnlyChecks) {
		unreachable = append(unreachable, ringadmin.MemberCondition{Name: name, Condition: string(core.Unreachable)})
	}
	return memberProblems(unreachable)
}

// laggingMembers returns the members that are very slow, or slower than both their peers and the way across the
// ring.
func (mon *Monitor) laggingMembers(conf *ring.Configuration) (ids []ring.ID) {
	limit := max(core.NoticeableLag, gossip.LagOf(4*mon.core.Peers.RoundTrips().Farthest))
	for _, g := range mon.core.Gossip.Members() {
		lags := g.Lag >= core.VerySlow || g.Lag >= limit && slices.Contains(mon.core.Peers.SlowMembers(), g.ID.Node())
		if lags && g.Lag != gossip.Stalled && conf.New.Has(g.ID) {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// streaks counts how many checks in a row have made each finding.
type streaks[T comparable] struct {
	mu     sync.Mutex
	found  []T
	checks map[T]int
}

// update records the findings of a check.
func (s *streaks[T]) update(found []T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	checks := map[T]int{}
	for _, f := range found {
		checks[f] = s.checks[f] + 1
	}
	s.found, s.checks = found, checks
}

func (s *streaks[T]) atLeast(checks int) []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.found), func(f T) bool { return s.checks[f] < checks })
}
