package ringsim

import (
	"fmt"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/vote"
)

// This file lets clients and transactions commit batches by votes.

// canVote reports whether the node can coordinate votes.
func (n *node) canVote() bool {
	return n.up && n.voter != nil && n.admitted && vote.Possible(n.conf(), n.id)
}

// peek returns the value of peekCell.
func (n *node) peek(key string) register.Value { return n.peekCell(key).Value }

// peekCell returns the node's own cell of key, or any owner's if it does not own the key. It may never be chosen.
func (n *node) peekCell(key string) *register.Cell {
	if !n.placement.Owns(n.full, key) {
		g := n.placement.Group(key)
		if owner := n.sim.network.nodes[g.Owner(n.sim.kernel.Rand.IntN(g.Len()))]; owner != nil {
			n = owner
		}
	}
	cell := n.disk.written(key)
	return &cell
}

// voteResult is how a vote ended; see vote.Request.
type voteResult struct {
	outcome   register.Outcome
	after     []register.Value
	unanimous bool
}

// commit has the members vote on a batch. done is called exactly once, even if the node crashes, which it
// occasionally does during the vote.
func (n *node) commit(b *register.Batch, term uint64, timeout time.Duration, done func(voteResult)) {
	s, k, v := n.sim, n.sim.kernel, n.voter
	for i := range b.Accesses {
		if a := &b.Accesses[i]; a.Cell == nil {
			a.Cell = n.peekCell(a.Key)
		}
	}
	n.token++
	token := n.token
	n.calls[token] = func(res register.Result) { done(voteResult{outcome: res.Outcome}) }
	ended := false
	r := &vote.Request{Batch: b, Term: term, Done: func(outcome register.Outcome, after []register.Value) {
		if ended {
			s.violate("a vote at node %s ended twice", n.name)
		}
		if ended = true; outcome == register.Done {
			s.votes.maybeSilence(n)
			if !n.conf().Sides()[0].FullyReplicated() {
				s.stats.ScopedVotes++
			}
		}
		res := voteResult{outcome, after, outcome == register.Done && v.member.Stats().Unanimous > v.counted.Unanimous}
		k.After(0, func() {
			if v.alive() {
				delete(n.calls, token)
				done(res)
			}
		})
	}}
	v.input(func() { v.member.Commit(r) })
	k.After(timeout, func() { v.input(func() { v.member.Cancel(r) }) })
	s.votes.maybeCrash(v)
}

var _ txn.Voter = txnEnv{}

// CanVote is occasionally false without a reason, so that intents meet votes.
func (r txnEnv) CanVote() bool { return r.node.canVote() && !r.node.sim.votes.faulty(0.2) }

func (r txnEnv) Peek(key string) (register.Value, error) { return r.node.peek(key), nil }

func (r txnEnv) Owns(key string) bool { return r.node.placement.Owns(r.node.full, key) }

func (r txnEnv) Fetch(key string, stale bool) (*register.Cell, error) {
	res, err := r.call(false, func(now register.Now, token uint64, timeout time.Duration) {
		r.node.shard.Fetch(now, token, register.AnyTerm, key, stale, timeout)
	})
	return res.Cell, err
}

func (r txnEnv) Vote(b *register.Batch) ([]register.Value, register.Outcome, error) {
	return r.voteIn(register.AnyTerm, b)
}

func (r termRegisters) Vote(b *register.Batch) ([]register.Value, register.Outcome, error) {
	return r.voteIn(r.term, b)
}

func (r txnEnv) voteIn(term uint64, b *register.Batch) ([]register.Value, register.Outcome, error) {
	timeout := min(2*time.Second, r.end-r.Now())
	if timeout <= 0 {
		return nil, 0, errDeadline
	}
	var res voteResult
	r.wait(time.Hour, func(done func()) {
		r.node.commit(b, term, timeout, func(got voteResult) {
			res = got
			done()
		})
	})
	if res.outcome == register.Unknown {
		return nil, res.outcome, fmt.Errorf("%w: %w", txn.ErrUnknown, errLost)
	}
	return res.after, res.outcome, nil
}
