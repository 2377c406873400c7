package txnsim

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Like the registers, the votes are ideal: a batch takes effect at one instant or not at all. They test how
// transactions use votes, beside intents on the same keys. Package ringsim runs the vote protocol itself.

var _ txn.Voter = (*port)(nil)

// unchosenValue is the number in a value that a member holds, but that is never chosen.
const unchosenValue = 1 << 30

// votesIn reports whether the members can vote in the run with the given seed.
func votesIn(seed uint64) bool { return seed/2%2 == 1 }

// CanVote implements txn.Voter. With faults, votes are impossible from time to time.
func (e *port) CanVote() bool {
	return e.w.voting && !(e.w.faulty && e.w.Chance(0.15))
}

// Peek implements txn.Voter. With faults, the member may have missed the last change, or may hold the value
// of a rival that lost against that change with the same stamp.
func (e *port) Peek(key string) (register.Value, error) {
	w := e.w
	v := w.values[key]
	switch {
	case !w.faulty:
	case w.Chance(0.15):
		v = w.previous[key]
	case v.Live && key[0] != 0 && w.Chance(0.05):
		v.Data, v.Lineage = data(unchosenValue), slices.Clone(v.Lineage)
		v.Lineage[0].Write.Node += members
	}
	return v, nil
}

// Owns implements txn.Fetcher. If a member owns only some of the keys, those keep changing.
func (e *port) Owns(string) bool { return !e.w.fetching || e.w.Chance(0.5) }

// Fetch implements txn.Fetcher. An owner's cell is no better than this member's own.
func (e *port) Fetch(key string, stale bool) (cell *register.Cell, err error) {
	err = e.call(false, func() {
		if v, _ := e.Peek(key); stale || e.w.Chance(0.8) {
			cell = &register.Cell{Accepted: v.Write(), Value: v}
		}
	})
	return cell, err
}

// Vote implements txn.Voter.
func (e *port) Vote(b *register.Batch) (after []register.Value, outcome register.Outcome, err error) {
	if !b.Valid() {
		return nil, register.NoQuorum, nil
	}
	w := e.w
	err = e.call(true, func() {
		switch {
		case w.faulty && w.Chance(0.1):
			outcome = register.Held
		case w.faulty && w.Chance(0.05), w.outdated(b.Fences):
			outcome = register.NoQuorum
		default:
			after, outcome = e.commitBatch(b)
		}
		if outcome == register.Done {
			w.stats.Votes++
		} else {
			w.stats.LostVotes++
		}
	})
	return after, outcome, err
}

// commitBatch applies a batch to the registers if its conditions hold.
func (e *port) commitBatch(b *register.Batch) ([]register.Value, register.Outcome) {
	w := e.w
	for _, id := range b.Sessions {
		v := w.values[register.SessionKey(id)]
		if s, err := register.SessionOf(&v); err != nil || s.State != register.SessionLive {
			return nil, register.Refused
		}
	}
	ballot := register.Ballot{Node: ring.Node(e.n.number + 1)}
	values := make([]register.Value, len(b.Accesses))
	for i, a := range b.Accesses {
		values[i] = w.values[a.Key]
		ballot.Time = max(ballot.Time, w.stamp(e.n, a.Key))
	}
	next, outcome := b.Apply(values, register.Past{Write: ballot, Op: ballot})
	if outcome != register.Done {
		return nil, outcome
	}
	for i, a := range b.Accesses {
		if next[i] != nil {
			w.last[a.Key] = ballot.Time
			w.store(e, a.Key, a.Change, *next[i])
			values[i] = *next[i]
		}
		values[i] = values[i].Head()
	}
	return values, register.Done
}
