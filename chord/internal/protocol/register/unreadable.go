package register

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// An owner that cannot read its cell of a key abstains: it answers no request that depends on the cell, as if
// it were down. It can still propose. Such a round is blind, and when the owner accepts the round's value, it
// has a cell again.
//
// That accept needs no comparison with the lost cell. A quorum had promised the lost ballot before the round
// began, and one of the other owners in that quorum has promised the round's ballot since, which is therefore
// higher.

// ErrUnreadable is wrapped in the error of a read that depends on damaged data. Other keys remain readable.
var ErrUnreadable = errors.New("the member's copy is damaged")

// loadFor is load for an operation, which ends with NoQuorum if the cell is unreadable.
func (s *Shard) loadFor(token uint64, key string) (c Cell, seq uint64, ok bool) {
	if c, seq, ok = s.load(key); !ok && s.err == nil {
		s.answerCaller(Result{Token: token, Outcome: NoQuorum})
	}
	return c, seq, ok
}

// blindRound returns the round of a Prepare or an Accept if it is one of this shard's blind rounds, and otherwise nil.
func (s *Shard) blindRound(from ring.Node, m *Message) *round {
	r := s.rounds[m.Round]
	if s.err != nil || from != s.cfg.Self || r == nil || !r.blind {
		return nil
	}
	return r
}

// promiseBlind handles the Prepare of a blind round at its own node. The owner promises as usual if it still knows the
// ballot of its cell, and countBlindPromise decides whether that promise counts.
func (s *Shard) promiseBlind(from ring.Node, m *Message) {
	r := s.blindRound(from, m)
	if r == nil {
		return
	}
	lost, err := s.cfg.Cells.Load(m.Key)
	if !errors.Is(err, ErrUnreadable) || lost.Accepted.IsZero() {
		return
	}
	if promised, ok := s.acceptor.prepare(m.Key, m.Ballot, lost.Accepted); ok {
		r.lost = lost.Accepted
	} else {
		s.send(from, Message{Kind: MsgRefuse, Key: m.Key, Round: m.Round, Ballot: promised})
	}
}

// countBlindPromise counts this owner as having promised, without a cell, once its cell could not change the round's
// base. That is so in two cases:
//
//   - All the others have promised. They then know every chosen value, unless this owner is a majority by itself.
//   - Another owner has reported the lost cell, or a newer one.
func (s *Shard) countBlindPromise(r *round) {
	if !r.blind {
		return
	}
	self := uint16(1) << r.group.Index(s.cfg.Self)
	switch {
	case r.yes|self == r.group.All() && !r.group.OldMajority(self):
		r.yes |= self
		r.needsLost = false
	case r.yes&self == 0 && !r.lost.IsZero() && !s.chooseBase(r).cell.Accepted.Less(r.lost):
		r.yes |= self
		r.needsLost = true
	}
}
