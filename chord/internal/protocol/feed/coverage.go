package feed

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file decides whose answers a call needs; see "Ring changes" in the package comment.

// covers reports whether the selected members include a quorum of every key's owners, on both sides.
func (s *step) covers(selected func(ring.Node) bool) bool {
	return s.conf.Covers(byNode(selected))
}

func byNode(selected func(ring.Node) bool) func(ring.Member) bool {
	return func(m ring.Member) bool { return selected(m.ID.Node()) }
}

// suffices reports whether the logs of the selected members contain every change since the cursor's epoch. It
// assumes that s.history is known.
func (s *step) suffices(selected func(ring.Node) bool) bool {
	if !holds(ruleCovered) {
		return slices.ContainsFunc(s.members, selected)
	}
	for _, past := range s.history {
		if !past.Joint() && !intersectsQuorums(&past.New, byNode(selected)) && holds(rulePastEpochs) {
			return false
		}
	}
	return s.conf.Sides()[0].Covers(byNode(selected))
}

// intersectsQuorums reports whether the present members include a member of every quorum of a side. With an
// even number of owners, half of them are enough for that.
func intersectsQuorums(side *ring.Side, present func(ring.Member) bool) bool {
	if !side.FullyReplicated() {
		return side.Covers(present)
	}
	missing := 0
	for _, m := range side.Members {
		if !present(m) {
			missing++
		}
	}
	return missing < ring.Majority(len(side.Members))
}

// needsHistory reports whether the configurations since the cursor's epoch are still unknown.
func (s *step) needsHistory() bool { return s.next.epoch < s.conf.Epoch && s.history == nil }

// learnHistory takes the configurations since the cursor's epoch from a reply, if it has them.
func (s *step) learnHistory(encoded [][]byte) {
	if !s.needsHistory() || uint64(len(encoded)) != s.conf.Epoch-s.next.epoch {
		return
	}
	history := make([]*ring.Configuration, len(encoded))
	for i, b := range encoded {
		conf, err := ring.DecodeConfiguration(b)
		if err != nil || conf.Epoch != s.next.epoch+uint64(i) {
			return // another member may have them
		}
		history[i] = conf
	}
	s.history = history
}

// interruption names the event during which a configuration serves nothing, or returns "".
func interruption(conf *ring.Configuration) string {
	switch {
	case conf.Restoring != "":
		return "the restore of a snapshot"
	case conf.BeingForced():
		return "a forced removal of members"
	}
	return ""
}

// checkUninterrupted returns TooOld if a configuration since the cursor's epoch ends the cursor.
func (c *call) checkUninterrupted(conf *ring.Configuration) error {
	if event := interruption(conf); event != "" && holds(ruleInterrupted) {
		return c.tooOld("the ring has gone through " + event)
	}
	return nil
}

// checkHistory returns TooOld if the ring has not continued normally from the cursor's epoch. Members that cover
// the ring must have answered.
func (s *step) checkHistory() error {
	confs := append(slices.Clone(s.history), s.conf)
	// If the cursor's epoch were a later one of this ring, a member that has answered would be in it.
	forked := s.next.epoch > s.conf.Epoch || confs[0].Epoch == s.next.epoch && fingerprint(confs[0]) != s.next.fingerprint
	if forked && holds(ruleInterrupted) && holds(ruleEpoch) && holds(ruleCovered) {
		return s.tooOld("it comes from a configuration that the ring has abandoned, as happens in a forced removal of members")
	}
	for _, conf := range confs {
		if err := s.checkUninterrupted(conf); err != nil {
			return err
		}
	}
	return nil
}

// hasEnough reports whether the answers so far allow the step to go on.
func (s *step) hasEnough() bool {
	return s.isCurrent() && !s.needsHistory() && s.suffices(s.counts)
}

// isCurrent reports whether enough members have answered to show that the step's epoch has not ended.
func (s *step) isCurrent() bool { return s.covers(s.answered) || !holds(ruleCovered) }

// checkAnswers returns an error unless the first answers allow the step to go on.
func (s *step) checkAnswers() error {
	if !s.isCurrent() {
		return errTooFew
	}
	if err := s.checkHistory(); err != nil || s.hasEnough() {
		return err
	}
	rewindable := func(m ring.Node) bool { return s.counts(m) || s.answered(m) && s.logs[m].origin.Log != 0 }
	remains := func(m ring.Node) bool { return slices.Contains(s.members, m) }
	silent := func(m ring.Node) bool { return remains(m) && !s.answered(m) }
	switch {
	case s.needsHistory() && slices.ContainsFunc(s.members, silent):
		return errAbsent
	case s.needsHistory():
		return s.tooOld("the ring has changed too often since")
	case s.suffices(rewindable):
		s.rewind()
		return errRewound
	case s.suffices(func(m ring.Node) bool { return rewindable(m) || silent(m) }):
		return errAbsent
	case !s.suffices(remains):
		return s.tooOld("too many members have left the ring since")
	}
	return s.tooOld("the members' logs no longer reach back to it")
}

// rewind gives the call a cursor that counts every member whose log can be read from its origin. Nothing is
// behind such a position, so it needs no admission.
func (s *step) rewind() {
	rewound := s.cursor.cloneFor(s.members)
	for m, log := range s.logs {
		if !log.counts && log.origin.Log != 0 {
			rewound.places[m] = place{at: log.origin, state: counted}
		}
	}
	s.cursor = rewound
}
