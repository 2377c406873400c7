package vote

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file carries open votes through ring changes and forced removals.

// Possible reports whether self can coordinate votes in conf.
func Possible(conf *ring.Configuration, self ring.Node) bool {
	return conf.Level >= Level && !conf.Joint() && conf.Restoring == "" && conf.New.FullyReplicated() &&
		slices.ContainsFunc(conf.New.Members, func(m ring.Member) bool { return m.ID.Node() == self })
}

// sortedNodes returns the members of a side.
func sortedNodes(side *ring.Side) []ring.Node {
	nodes := make([]ring.Node, len(side.Members))
	for i, m := range side.Members {
		nodes[i] = m.ID.Node()
	}
	slices.Sort(nodes)
	return nodes
}

// keepsVotes reports whether the members of an earlier vote still own every key in conf, and no others do
// except in a ring change that has not ended.
func keepsVotes(conf *ring.Configuration, members []ring.Node) bool {
	side := conf.Sides()[0]
	return side.FullyReplicated() && slices.Equal(sortedNodes(side), members)
}

// forced reports whether a forced removal is in progress, during which no register has a quorum.
func (m *Member) forced() bool { return m.conf.Forced && m.conf.Joint() }

// Reconfigure moves the Member to the next configuration. All shards must have entered it already, or requests
// of the previous epoch that wait for a dropped vote would be answered with its bases. The node must flush its
// writes before it enters another configuration.
func (m *Member) Reconfigure(conf *ring.Configuration) {
	m.conf, m.voters = conf, nil
	if Possible(conf, m.self) {
		m.voters = sortedNodes(&conf.New)
	}
	for _, v := range m.openVotes() {
		switch {
		case m.forced() && slices.Contains(conf.Nodes(), m.self):
			v.answers, v.tries, v.due = nil, 0, m.wakeAt(m.now())
		case m.forced(), !keepsVotes(conf, v.Members), v.epoch != conf.Epoch && !holds(ruleKeepVotes):
			m.closeUnilaterally(v, false)
		}
	}
}

// closeUnilaterally closes a vote without knowing the transaction's outcome.
func (m *Member) closeUnilaterally(v *vote, apply bool) {
	if v.tally != nil {
		v.tally.request.end(register.Unknown, nil)
		v.tally = nil
	}
	m.close(v, apply, nil)
}

// onSurvivor counts a survivor's position during a forced removal. Only positions from the forced epoch count,
// because a member in an earlier one can still vote and accept a status.
func (m *Member) onSurvivor(v *vote, from ring.Node, msg *Message) {
	survivors := m.conf.Nodes()
	if msg.Epoch != m.conf.Epoch || !slices.Contains(survivors, from) {
		return
	}
	if v.answers[from] = msg; len(v.answers) < len(survivors) {
		return
	}
	applied, allVoted, newest := false, true, &Message{}
	for member, a := range v.answers {
		applied = applied || a.Position == Applied
		allVoted = allVoted && (a.Position == Voted || !slices.Contains(v.Members, member))
		if newest.Status.Less(a.Status) {
			newest = a
		}
	}
	switch {
	case applied:
		m.closeUnilaterally(v, true)
	case !newest.Status.IsZero():
		m.closeUnilaterally(v, newest.Committed)
	default:
		m.closeUnilaterally(v, allVoted && holds(ruleForcedCommit) || !holds(ruleForcedAbort))
	}
}
