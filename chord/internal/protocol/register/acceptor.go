package register

import (
	"errors"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the acceptor: the table of promises, and the handlers with which an owner
// answers Prepare, Accept and Read. offer.go has the handler for Offer.

// acceptor keeps the promises of one shard. Accepted values are stored in cells. The table of promises is
// bounded, and evicting a promise raises the floor.
//
//	promised(key) = max(explicit promise, floor, accepted ballot of the cell)
type acceptor struct {
	// floor is the implied promise for every key. After a restart it equals the high-water mark, which is
	// above every earlier promise.
	floor Ballot
	// forgot bounds every ballot that this acceptor once accepted and no longer stores. It is never above
	// floor. It is a separate field because evicted promises also raise floor, and an eviction must not
	// turn the outcome of an indeterminate operation into Unknown.
	forgot Ballot
	// top is the highest promise made since the shard started.
	top Ballot
	max int
	// explicit holds the promises by key, and order lists them from oldest to newest. An entry of order is
	// ignored if its ballot is no longer the key's promise.
	explicit map[string]Ballot
	order    []promiseEntry
}

type promiseEntry struct {
	key    string
	ballot Ballot
}

func newAcceptor(mark Mark, max int) acceptor {
	a := acceptor{max: max, explicit: map[string]Ballot{}}
	if mark.HighWater > 0 && holds(ruleAmnesia) {
		a.floor = ceiling(mark.HighWater)
		a.forgot = a.floor // anything up to the mark may have been forgotten
	}
	return a
}

func (a *acceptor) promised(key string, accepted Ballot) Ballot {
	p := maxBallot(a.floor, a.explicit[key])
	if holds(ruleAcceptedPromises) {
		p = maxBallot(p, accepted)
	}
	return p
}

// prepare promises b. If b is not above the current promise, it returns that promise and false.
func (a *acceptor) prepare(key string, b, accepted Ballot) (promised Ballot, ok bool) {
	if p := a.promised(key, accepted); !p.Less(b) {
		return p, false
	}
	a.promise(key, b)
	return b, true
}

// accept decides whether to accept ballot b. If it does, it also promises next, unless next is zero.
func (a *acceptor) accept(key string, b, accepted, next Ballot) (promised Ballot, ok bool) {
	if p := a.promised(key, accepted); b.Less(p) {
		return p, false
	}
	if b.Less(next) {
		a.promise(key, next)
	} else {
		delete(a.explicit, key) // the accepted ballot implies the promise
	}
	return b, true
}

// isLatestPromise reports whether b is the latest explicit promise for key. If so, nothing has been
// accepted at or above b.
func (a *acceptor) isLatestPromise(key string, b Ballot) bool {
	p, ok := a.explicit[key]
	return ok && p == b
}

// noteAccepted records that a cell was accepted at b, possibly without an Accept message. It discards an
// explicit promise up to b, which is now redundant.
func (a *acceptor) noteAccepted(key string, b Ballot) {
	if p, ok := a.explicit[key]; ok && !b.Less(p) {
		delete(a.explicit, key)
	}
}

func (a *acceptor) promise(key string, b Ballot) {
	a.explicit[key] = b
	a.top = maxBallot(a.top, b)
	a.order = append(a.order, promiseEntry{key, b})
	a.evict()
}

// raise promises all ballots up to floor for every key, and records that cells up to floor may have been
// forgotten, here or by a member that this one replaces.
func (a *acceptor) raise(floor Ballot) {
	a.floor = maxBallot(a.floor, floor)
	a.forgot = maxBallot(a.forgot, floor)
}

// forget discards the explicit promise for a key whose cell is being removed. The raised floor takes its
// place.
func (a *acceptor) forget(key string, floor Ballot) {
	delete(a.explicit, key)
	if holds(ruleForgetFloor) {
		a.raise(floor)
	}
}

// evict keeps the table within its bound by folding the oldest promises into the floor.
func (a *acceptor) evict() {
	for len(a.explicit) > a.max {
		oldest := a.order[0]
		a.order = a.order[1:]
		if a.explicit[oldest.key] != oldest.ballot {
			continue
		}
		delete(a.explicit, oldest.key)
		if holds(ruleEvictFloor) {
			a.floor = maxBallot(a.floor, oldest.ballot)
		}
	}
	if len(a.order) > 2*a.max+16 {
		live := make([]promiseEntry, 0, len(a.explicit))
		for _, p := range a.order {
			if a.explicit[p.key] == p.ballot {
				live = append(live, p)
			}
		}
		a.order = live
	}
}

// load returns the cell that this acceptor has accepted for key, and the sequence number of the write that
// persists it. The number is 0 if no write is pending. ok is false if the cell is unreadable or the shard
// has stopped.
func (s *Shard) load(key string) (c Cell, seq uint64, ok bool) { return s.loadPart(key, false) }

// loadPart is load, except that the cell may lack its value if ballotOnly is set.
func (s *Shard) loadPart(key string, ballotOnly bool) (c Cell, seq uint64, ok bool) {
	if p, there := s.pending[key]; there {
		return p.cell, p.seq, true
	}
	var err error
	if ballots, has := s.cfg.Cells.(Ballots); has && ballotOnly {
		c.Accepted, err = ballots.LoadBallot(key)
	} else {
		c, err = s.cfg.Cells.Load(key)
	}
	if err != nil {
		if !errors.Is(err, ErrUnreadable) {
			s.err = err
		}
		return Cell{}, 0, false
	}
	return c, 0, true
}

// owns reports whether this node is an acceptor of key.
func (s *Shard) owns(key string) bool {
	if s.cfg.Cells == nil {
		return false
	}
	if s.placement.OwnsAll(s.cfg.Self) {
		return true
	}
	g := s.placement.Group(key)
	return g.Index(s.cfg.Self) >= 0
}

func (s *Shard) onPrepare(from ring.Node, m *Message) {
	if !s.owns(m.Key) || s.parkPrepare(from, m) {
		return
	}
	if m.Ballot.Time > s.durableMark && holds(rulePromiseMark) {
		// The durable mark must cover the promise before another node learns of it.
		if len(s.parked) >= s.cfg.MaxWaiting {
			return // the disk is stalled; the proposer will retry
		}
		s.advanceMark(m.Ballot.Time)
		again := *m
		s.parked = append(s.parked, func() {
			if again.Epoch == s.epoch || s.admitOtherEpoch(from, &again, true) {
				s.onPrepare(from, &again)
			}
		})
		return
	}
	cell, seq, ok := s.load(m.Key)
	if !ok {
		s.promiseBlind(from, m)
		return
	}
	promised, ok := s.acceptor.prepare(m.Key, m.Ballot, cell.Accepted)
	if !ok {
		s.observeOutbid(from, m.Key, promised)
		s.send(from, Message{Kind: MsgRefuse, Key: m.Key, Round: m.Round, Ballot: promised})
		return
	}
	s.observePrepare(from, m.Key)
	s.giveWay(from, m.Key)
	promise := Message{Kind: MsgPromise, Key: m.Key, Round: m.Round, Ballot: m.Ballot, Cell: cell}
	if cell.IsZero() || len(cell.Value.Tags) > 0 {
		promise.Forgot = s.acceptor.forgot
	}
	promise.Fences = s.fences.forPromise(&cell.Value)
	if !holds(rulePromiseSynced) {
		seq = 0
	}
	s.sendAfter(seq, from, promise)
}

func (s *Shard) onAccept(from ring.Node, m *Message) {
	if !s.owns(m.Key) || s.parkAccept(from, m) {
		return
	}
	if from != s.cfg.Self {
		s.observeProposal(m.Key, &m.Cell.Value)
		s.followRival(m)
		s.endRightOfWay(from, m.Key)
	}
	var accepted Ballot
	if !s.acceptor.isLatestPromise(m.Key, m.Cell.Accepted) { // otherwise the cell need not be loaded
		cell, _, ok := s.load(m.Key)
		if !ok && s.blindRound(from, m) == nil {
			return
		}
		accepted = cell.Accepted
	}
	s.acceptCell(from, m, accepted)
}

// acceptCell accepts the cell of an Accept or an Offer, unless a fence or a promise forbids it. accepted is
// the ballot of this owner's cell.
func (s *Shard) acceptCell(from ring.Node, m *Message, accepted Ballot) {
	b := m.Cell.Accepted
	if t, by, refused := s.fences.refuses(&m.Cell.Value, from); refused {
		s.ready.Refused = append(s.ready.Refused, Refusal{Key: m.Key, From: from, Fence: t.Fence, InForce: by.InForce()})
		s.send(from, Message{Kind: MsgRefuse, Key: m.Key, Round: m.Round, Fences: []FenceEntry{by}})
		return
	}
	if s.rejectsForSpace(from, m) {
		s.send(from, Message{Kind: MsgRefuse, Key: m.Key, Round: m.Round})
		return
	}
	next := m.Next
	if next.Time > s.durableMark {
		// Never promise above the durable mark. The proposer can do without the reservation.
		s.advanceMark(next.Time)
		next = Ballot{}
	}
	promised, ok := s.acceptor.accept(m.Key, b, accepted, next)
	if !ok {
		s.observeOutbid(from, m.Key, promised)
		s.send(from, Message{Kind: MsgRefuse, Key: m.Key, Round: m.Round, Ballot: promised})
		return
	}
	if b.Less(accepted) && holds(ruleAcceptedPromises) {
		panic("register: accepting " + b.String() + " below " + accepted.String() + " for key " + m.Key)
	}
	seq := s.storeCell(m.Key, m.Cell)
	s.sendAfter(seq, from, Message{Kind: MsgAccepted, Key: m.Key, Round: m.Round, Ballot: b, Next: next})
}

// readRepair stores a cell that a quorum has accepted, under the same conditions as a late Accept: the
// ballot must be above the local cell and not below the promise. A member that was down thus catches up on
// the keys that are read through it.
func (s *Shard) readRepair(key string, cell *Cell) {
	if s.clock.observe(max(cell.Accepted.Time, cell.Value.Write().Time), s.now.Wall) != nil || s.blocksCell(key, &cell.Value) {
		return
	}
	have, _, ok := s.load(key)
	if !ok || !have.Accepted.Less(cell.Accepted) || cell.Accepted.Less(s.acceptor.promised(key, have.Accepted)) {
		return
	}
	if v := cell.Value.settled(); s.fits(key, &v, &have.Value) {
		s.storeCell(key, Cell{Accepted: cell.Accepted, Value: v})
	}
}

// storeCell makes cell this owner's accepted cell, and returns the sequence number of the write that
// persists it.
func (s *Shard) storeCell(key string, cell Cell) (seq uint64) {
	if s.mustClear(key, &cell.Value) {
		cell.Value = Value{Lineage: cell.Value.Lineage}
	}
	s.acceptor.noteAccepted(key, cell.Accepted)
	seq = s.write(Write{Key: key, Cell: cell})
	s.addPending(key, cell, seq)
	return seq
}

// addPending records the write of a cell that is not yet durable. The cell is zero if the write removes it.
func (s *Shard) addPending(key string, cell Cell, seq uint64) {
	s.pending[key] = pendingCell{cell, seq}
	s.unsynced = append(s.unsynced, pendingKey{key, seq})
}

func (s *Shard) onRead(from ring.Node, m *Message) {
	if !s.owns(m.Key) || s.parkRead(from, m) {
		return
	}
	cell, seq, ok := s.loadPart(m.Key, m.Digest)
	if !ok {
		return
	}
	if seq > s.synced && len(s.heldMessages) >= s.cfg.MaxWaiting {
		return // the disk is stalled; the reader will ask the other owners
	}
	reply := Message{Kind: MsgCell, Key: m.Key, Round: m.Round, Digest: m.Digest, Cell: cell}
	if m.Digest {
		reply.Cell.Value = Value{}
	}
	s.sendAfter(seq, from, reply)
}
