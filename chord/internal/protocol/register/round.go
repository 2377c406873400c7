package register

import (
	"math/bits"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// phase is the stage of a round.
type phase uint8

const (
	// phaseConfirm is used if the round changes nothing. It waits for a quorum of owners to confirm that
	// they have accepted the same cell as this node.
	phaseConfirm phase = 1 + iota
	// phasePrepare waits for promises and the accepted cells (Lamport 2001, phase 1).
	phasePrepare
	// phaseAccept waits for a quorum to accept the value (phase 2).
	phaseAccept
	// phaseNear replaces phasePrepare before an offer. It waits for the promises of the near owners.
	phaseNear
)

// round is one ballot of one key, carrying a batch of changes.
type round struct {
	number uint64
	queue  *queue
	group  ring.Group
	ops    []*op
	epoch  uint64 // in which the round began
	ballot Ballot
	// next is the ballot that the Accepts ask the owners to promise.
	next Ballot
	// first is the stamp of the first change. Change i has the stamp first+i.
	first uint64
	phase phase
	// skippedPrepare is set if the round went straight to the accept phase, normally because the previous
	// round reserved its ballot.
	skippedPrepare bool
	base           Cell // the cell that the changes were applied to
	offer          offer
	// value is the proposed value, in phaseAccept. observed is set once the operations have observed it.
	value    Value
	observed bool
	// settling is set if the round only gets base chosen, which must happen before anything is built on it.
	settling bool
	// blind is set if this node is an owner that could not read its cell; see unreadable.go.
	blind bool
	// lost is the ballot of that cell, once this owner has promised the round's ballot. It is zero if it is unknown.
	lost Ballot
	// needsLost is set if this owner's promise counts only because another owner has reported a cell at or above lost.
	needsLost bool
	// dead is set if a promise reported a dead write.
	dead bool
	// forgot is the highest ballot up to which the promises reported that cells may have been forgotten.
	forgot Ballot
	// results and wrote have one entry per operation, and are set once base is known. index is the modify
	// index of the resulting value.
	results []Result
	wrote   []bool
	index   uint64

	yes, no  uint16 // owners that agreed, and owners that certainly will not
	promised uint16 // owners that promised next
	unsent   uint16 // owners that never received the request; they also count in no
	noRoom   uint16 // owners whose disks had no room for the value; they also count in no
	drift    uint16
	drifted  bool
	accepted [ring.MaxGroup]Ballot
	cells    []Cell // the cells reported in phasePrepare
	began    time.Duration
	asked    time.Duration // when the current phase began
	bytes    int           // data that the round may have to send or receive
	timeout  time.Duration // how long the round may take
	timer    timer
}

// hasIndeterminate reports whether any change of the round may already have taken effect.
func (r *round) hasIndeterminate() bool {
	return slices.ContainsFunc(r.ops, func(o *op) bool { return o.indeterminate })
}

// stamp returns the stamp of change i.
func (r *round) stamp(self ring.Node, i int) Ballot {
	return Ballot{Time: r.first + uint64(i), Node: self}
}

// isFirst reports whether the round makes the first change to a key that no other node knows.
func (r *round) isFirst() bool { return len(r.ops) == 1 && r.ops[0].change.First }

func (r *round) carries(o *op) bool { return slices.Contains(r.ops, o) }

// replyCount returns the number of owners that have answered, and the number of owners.
func (r *round) replyCount() (answered, owners int) {
	return bits.OnesCount16(r.yes | r.no&^r.unsent), r.group.Len()
}

// allAnswered reports whether every owner has voted.
func (r *round) allAnswered() bool { return r.yes|r.no == r.group.All() }

// outbid returns the owners that rejected the round for a reason that a new ballot can remove.
func (r *round) outbid() uint16 { return r.no &^ (r.unsent | r.drift | r.noRoom) }

// agreeing returns the owners that answered and accepted exactly b.
func (r *round) agreeing(b Ballot) (set uint16) {
	for i := range r.group.Len() {
		if r.yes>>i&1 == 1 && r.accepted[i] == b {
			set |= 1 << i
		}
	}
	return set
}

// fences returns the fences of the round's changes, which are the same for all.
func (r *round) fences() []Fence {
	for i, o := range r.ops {
		if r.wrote[i] {
			return o.change.Fences
		}
	}
	return nil
}

// mayHaveWritten reports whether an owner may have accepted, or may still accept, an Accept or an Offer
// with o's change. An owner that has rejected such a message never accepts it later.
func (r *round) mayHaveWritten(o *op) bool {
	if r.phase != phaseAccept || r.no == r.group.All() || r.offerRejected() || r.offer.open() && !holds(ruleOfferDoubt) {
		return false
	}
	i := slices.Index(r.ops, o)
	return i >= 0 && r.wrote[i]
}

// acceptMessage returns the Accept of a round in phaseAccept.
func (r *round) acceptMessage() Message {
	return Message{Kind: MsgAccept, Key: r.queue.key, Round: r.number, Ballot: r.ballot, Next: r.next, Cell: Cell{Accepted: r.ballot, Value: r.value}}
}
