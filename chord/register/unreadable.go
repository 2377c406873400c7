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

// isBlindAccept reports whether m is the Accept of one of this shard's blind rounds.
func (s *Shard) isBlindAccept(from ring.Node, m *Message) bool {
	r := s.rounds[m.Round]
	return s.err == nil && from == s.cfg.Self && r != nil && r.blind
}

// countBlindPromise counts this owner as having promised, without a cell, once all the others have promised.
// They then know every chosen value, unless this owner is a majority by itself. A key with two owners could
// not recover otherwise.
func (s *Shard) countBlindPromise(r *round) {
	if !r.blind {
		return
	}
	if self := uint16(1) << r.group.Index(s.cfg.Self); r.yes|self == r.group.All() && !r.group.OldMajority(self) {
		r.yes |= self
	}
}
