package ringsim

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// voteFaults holds the probabilities of the faults that affect only votes. Most votes close within a few
// milliseconds, so the general faults alone rarely meet one.
type voteFaults struct {
	// dying is the probability that a coordinator crashes during a vote, and silenced that it is cut off at
	// the instant at which it learns the outcome.
	dying, silenced float64
	// wrongPeers is the probability of a wrong answer of voter.Peer. roundTrip is what it reports, which
	// determines how long members wait before they settle a vote.
	wrongPeers float64
	roundTrip  time.Duration
	// lost and late are the probabilities of a loss and of a long delay, by kind of message.
	lost, late map[vote.Kind]float64
}

// chooseFaults chooses the faults of votes. In most runs it also makes the general stalls and losses rarer,
// because at their usual rates few votes are unanimous.
func (v *voteState) chooseFaults() {
	s, k := v.sim, v.sim.kernel
	oneOf := func(ps ...float64) float64 { return ps[k.Rand.IntN(len(ps))] }
	v.voteFaults = voteFaults{
		dying: oneOf(0, 0.01, 0.05), silenced: oneOf(0, 0.02, 0.1), wrongPeers: oneOf(0, 0.02, 0.1),
		roundTrip: time.Duration(oneOf(0, 0, 10, 40, 150)) * time.Millisecond,
		lost:      map[vote.Kind]float64{}, late: map[vote.Kind]float64{},
	}
	for kind := vote.MsgVote; kind <= vote.MsgDiscard; kind++ {
		v.lost[kind], v.late[kind] = oneOf(0, 0, 0, 0.1, 0.3), oneOf(0, 0, 0.05, 0.3)
	}
	if k.Chance(0.85) {
		s.stalls, s.network.loss, s.network.late = oneOf(0, 0.001, 0.004), oneOf(0, 0.005, 0.02, 0.05), oneOf(0.002, 0.02)
	}
}

// faulty returns true with probability p while faults are active.
func (v *voteState) faulty(p float64) bool {
	return v.sim.kernel.Now < v.until && v.sim.kernel.Chance(p)
}

// disturb calls send for a message of the given kind at once, later or never.
func (v *voteState) disturb(kind vote.Kind, send func()) {
	switch k := v.sim.kernel; {
	case v.faulty(v.lost[kind]):
		v.sim.stats.Lost++
	case v.faulty(v.late[kind]):
		k.After(k.Between(0, 300*time.Millisecond), send)
	default:
		send()
	}
}

// maybeCrash occasionally crashes a coordinator that has just begun a vote.
func (v *voteState) maybeCrash(coordinator *voter) {
	if k := v.sim.kernel; v.faulty(v.dying) {
		k.After(k.Between(0, 40*time.Millisecond), func() {
			if coordinator.alive() && k.Now < v.until {
				v.sim.restart(coordinator.node)
			}
		})
	}
}

// maybeSilence occasionally cuts off a coordinator that has just learned an outcome, so that the other members'
// votes stay open.
func (v *voteState) maybeSilence(coordinator *node) {
	if k := v.sim.kernel; v.faulty(v.silenced) {
		v.sim.isolate(coordinator, true)
		k.After(min(k.Between(0, 500*time.Millisecond), v.until-k.Now), func() { v.sim.isolate(coordinator, false) })
	}
}

// isolate cuts or restores all links of a node, including for the messages that are on their way.
func (s *Sim) isolate(n *node, cut bool) {
	for _, other := range s.nodes {
		s.network.cut[[2]ring.Node{n.id, other.id}] = cut && other != n
		s.network.cut[[2]ring.Node{other.id, n.id}] = cut && other != n
	}
}
