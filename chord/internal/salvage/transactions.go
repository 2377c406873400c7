package salvage

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// maxOutcomes limits the cache of statuses.
const maxOutcomes = 1 << 16

// outcome is the state of a transaction with intents, and whether a quorum confirms it.
type outcome struct {
	state  register.State
	quorum bool
}

// resolveIntent applies or removes the intent of a value, according to its transaction's status.
func (s *salvager) resolveIntent(d *decision) error {
	in := d.value.Intent
	if in == nil || in.Guard {
		return nil
	}
	o, ok := s.outcomes[in.Txn]
	if !ok {
		found, _, err := s.lookUp(in.Txn.Key())
		if err != nil {
			return err
		}
		status, err := register.StatusOf(&found.value)
		if o = (outcome{status.State, found.quorum && err == nil}); len(s.outcomes) == maxOutcomes {
			clear(s.outcomes)
		}
		s.outcomes[in.Txn] = o
	}
	if o.state == register.Committed {
		d.value = d.value.Applied()
	} else {
		d.value = d.value.Old()
	}
	// A status is also absent once the intents have been applied, which an outdated copy does not show.
	if !o.quorum || o.state == register.Absent && !d.quorum {
		d.doubts = append(d.doubts, undecided(in.Txn, o.state == register.Committed))
	}
	return nil
}

func undecided(txn fmt.Stringer, commit bool) string {
	return fmt.Sprintf("the outcome of transaction %s is unknown; its write is %s", txn, included(commit))
}

type openVote struct {
	*vote.Message
	voters []*directory
	// writes holds the writes of each voter, which differ if not every member owns every key.
	writes [][]register.Claim
}

// settleVotes decides each open vote once for all of its keys, and gives the cells to its voters if it commits.
func (s *salvager) settleVotes() error {
	open, receipts := map[register.Ballot]openVote{}, map[register.Ballot]bool{}
	for _, d := range s.dirs {
		for _, encoded := range d.Votes {
			switch m, err := vote.DecodeMessage(encoded); {
			case err == nil && m.Kind == vote.MsgReceipt:
				receipts[m.Ballot] = true
			case err == nil && m.Bundle != nil:
				v, writes := open[m.Ballot], slices.DeleteFunc(m.Bundle.Claims, func(c register.Claim) bool { return c.Value == nil })
				open[m.Ballot] = openVote{m, append(v.voters, d), append(v.writes, writes)}
			default:
				s.doubt(d.path, "an open vote cannot be read, so its transaction may be missing")
			}
		}
	}
	voted := map[*directory][]votedCell{}
	for _, ballot := range slices.SortedFunc(maps.Keys(open), register.Ballot.Compare) {
		v := open[ballot]
		writes := slices.Concat(v.writes...)
		slices.SortFunc(writes, func(a, b register.Claim) int { return strings.Compare(a.Key, b.Key) })
		writes = slices.CompactFunc(writes, func(a, b register.Claim) bool { return a.Key == b.Key })
		commit, certain, err := s.settle(v, writes)
		if err != nil {
			return err
		}
		if receipts[ballot] {
			commit, certain = true, true
		}
		for _, c := range writes {
			if !certain {
				s.doubt(describeKey(c.Key), undecided(ballot, commit))
			}
		}
		for i, d := range v.voters {
			for _, c := range v.writes[i] {
				if commit {
					voted[d] = append(voted[d], votedCell{c.Key, register.Cell{Accepted: ballot, Value: *c.Value}})
				}
			}
		}
	}
	for d, cells := range voted {
		slices.SortFunc(cells, func(a, b votedCell) int { return strings.Compare(a.key, b.key) })
		d.voted = cells
	}
	return nil
}

// settle follows the rules of package vote: those for settling with a quorum, and otherwise those of a forced
// removal.
func (s *salvager) settle(v openVote, writes []register.Claim) (commit, certain bool, err error) {
	visible := false // a quorum would show that the bundle has been applied
	for _, c := range writes {
		d, copies, err := s.lookUp(c.Key)
		if err != nil || slices.ContainsFunc(copies, func(c replica) bool { return c.Value.Includes(v.Ballot) }) {
			return true, true, err
		}
		visible = visible || d.quorum
	}
	status, _, err := s.lookUp(vote.StatusKey(v.Ballot))
	if committed, ok := vote.Outcome(&status.value); ok || err != nil {
		return committed, status.quorum, err
	}
	var voters []ring.Node
	unanimous := true
	for _, d := range s.dirs {
		switch {
		case !d.trusted || !slices.Contains(v.Bundle.Members, d.ID.Node()):
		case slices.Contains(v.voters, d):
			voters = append(voters, d.ID.Node())
		default:
			unanimous = false
		}
	}
	won := v.Bundle.Quorum(voters)
	certain = visible && status.quorum && (won || !unanimous) // otherwise a key lacks a quorum
	return won || unanimous && !certain, certain, nil
}
