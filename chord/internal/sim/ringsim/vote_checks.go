package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// checkVotesEnded checks that no vote stays open after the last fault, and that no receipt or status stays if all
// members are up. Only anti-entropy removes a status from a minority.
func (s *Sim) checkVotesEnded() error {
	if s.votes == nil {
		return nil
	}
	return s.eventually(func() error {
		_, gone := s.members()
		holders := map[string]int{}
		for _, n := range s.up() {
			if n.voter == nil {
				continue
			}
			if open := n.voter.member.Open(); open > 0 {
				return fmt.Errorf("node %s still has %d open votes", n.name, open)
			}
			for _, stored := range n.disk.votes {
				if vote.Kind(stored[0]) != vote.MsgReceipt || len(gone) == 0 && s.finalOutage() == nil {
					return fmt.Errorf("node %s still stores %d votes or receipts", n.name, len(n.disk.votes))
				}
			}
			for _, key := range n.voteStatuses() {
				g := s.newest().Group(key)
				if holders[key]++; len(gone) == 0 && s.finalOutage() == nil && (s.repair || holders[key] >= ring.Majority(g.Len())) {
					return fmt.Errorf("node %s still has the status %q", n.name, key)
				}
			}
		}
		return nil
	})
}

// checkVotesCommit checks that, after the last fault, every member of a ring that allows votes can commit one.
func (s *Sim) checkVotesCommit() error {
	for _, n := range s.up() {
		if !n.canVote() {
			continue
		}
		b := &register.Batch{Accesses: []register.Access{{Key: fmt.Sprint("\x00voted ", s.kernel.Now), Change: &register.Change{}}}}
		err := s.await("the last vote at node "+n.name, func(done func(register.Result)) {
			n.commit(b, register.AnyTerm, maxLatency, func(res voteResult) {
				if res.outcome == register.Held { // the first refusal tells the member how far the others' clocks are
					res.outcome = register.Overloaded
				}
				done(register.Result{Outcome: res.outcome})
			})
		}, func(time.Duration, register.Result) error { return nil })
		if err != nil {
			return err
		}
	}
	return nil
}

// lastVote is a vote that writes two keys of its own, just before a disaster.
type lastVote struct {
	keys [2]string
	conf *ring.Configuration
	voteResult
}

// voteUntilDisaster has members vote on new keys, and returns while some of those votes are open.
func (s *Sim) voteUntilDisaster() {
	if s.votes == nil {
		return
	}
	k := s.kernel
	s.stalls = 0
	s.run(k.Between(0, time.Second)) // a ring change may end
	for i := range 16 {
		if n := s.randomNode(); n != nil && n.canVote() {
			last, b := &lastVote{conf: n.conf()}, &register.Batch{}
			for j := range last.keys {
				last.keys[j] = fmt.Sprintf("\x00last %d %d", j, i)
				b.Accesses = append(b.Accesses, register.Access{Key: last.keys[j], Change: &register.Change{}})
			}
			s.votes.last = append(s.votes.last, last)
			n.commit(b, register.AnyTerm, time.Minute, func(res voteResult) { last.voteResult = res })
		}
		s.run(k.Between(0, 6*time.Millisecond))
	}
	for _, n := range s.nodes { // the outcomes that are on their way must not outlive their senders
		s.isolate(n, true)
	}
	k.After(50*time.Millisecond, func() { clear(s.network.cut) })
}

// recoverableVotes returns those of the last votes that a forced removal must keep atomic: one of their members
// survives, and no ring change has replaced those members since. If they do not all own every key, an owner of
// each key must survive, and the vote must have been unanimous or have lost no quorum.
func (s *Sim) recoverableVotes(survivors []*node) (kept []*lastVote) {
	if s.votes == nil {
		return nil
	}
	newest := s.newest().Configuration()
	for _, last := range s.votes.last {
		sameRing := newest.Epoch == last.conf.Epoch || newest.Epoch == last.conf.Epoch+1 && newest.Joint()
		side, placement := &last.conf.New, ring.NewPlacement(last.conf)
		survives := func(key string) bool {
			return slices.ContainsFunc(survivors, func(n *node) bool { return placement.Owns(n.full, key) })
		}
		covered := side.Covers(func(m ring.Member) bool {
			return slices.ContainsFunc(survivors, func(n *node) bool { return n.full == m.ID })
		})
		if sameRing && survives(last.keys[0]) && survives(last.keys[1]) && (side.FullyReplicated() || last.unanimous || covered) {
			kept = append(kept, last)
		}
	}
	return kept
}

// checkLastVotes checks after a forced removal that each vote wrote both of its keys or neither, and both if
// it was acknowledged as unanimous.
func (s *Sim) checkLastVotes(votes []*lastVote, at *node) error {
	for _, last := range votes {
		var live [len(last.keys)]bool
		for i, key := range last.keys {
			err := s.await(fmt.Sprintf("reading %q after the disaster", key), func(done func(register.Result)) {
				at.read(key, false, 0, done)
			}, func(_ time.Duration, res register.Result) error {
				live[i] = res.Value.Live
				return nil
			})
			if err != nil {
				return err
			}
		}
		switch {
		case live[0] != live[1]:
			return fmt.Errorf("a forced removal kept only one of the keys %q, which one vote wrote", last.keys)
		case last.unanimous && !live[0]:
			return fmt.Errorf("a forced removal lost the unanimous vote on %q", last.keys)
		case last.unanimous:
			s.stats.SavedVotes++
		}
	}
	return nil
}
