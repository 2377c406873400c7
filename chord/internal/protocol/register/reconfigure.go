package register

import (
	"slices"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the shard's part in a ring change: it enters a newer configuration, handles messages from
// other epochs, adopts cells that other owners accepted, and drops the cells that it no longer owns.

// maxEarly limits the buffered messages from epochs that this shard has not yet entered.
const maxEarly = 256

// maxEarlyData limits the data of each buffered message. A larger message is dropped, as if the network had
// lost it.
const maxEarlyData = 64 << 10

// earlyMessage is a request from a node in a newer epoch.
type earlyMessage struct {
	from ring.Node
	msg  Message
}

// heldResult is a result that waits for a write to be durable.
type heldResult struct {
	seq uint64
	res Result
}

// admitOtherEpoch handles a message from another epoch, and reports whether the shard should process it. A
// request from an older epoch is rejected with this shard's epoch. A request from a newer epoch is buffered
// until the shard enters that epoch. Votes from other epochs never count, so a quorum always comes from a
// single epoch.
func (s *Shard) admitOtherEpoch(from ring.Node, m *Message, isRequest bool) bool {
	if !holds(ruleEpoch) {
		return true
	}
	if m.Epoch > s.epoch && !slices.Contains(s.ready.Newer, from) {
		s.ready.Newer = append(s.ready.Newer, from)
	}
	switch {
	case isRequest && m.Epoch < s.epoch:
		s.send(from, Message{Kind: MsgStale, Key: m.Key, Round: m.Round})
	case isRequest:
		if len(s.early) < maxEarly && m.Size() <= maxEarlyData {
			s.early = append(s.early, earlyMessage{from, *m})
		}
	case m.Kind == MsgResult || m.Kind == MsgExpired || m.Kind == MsgStale:
		return true // these concern an operation and are not votes
	}
	return false
}

// Reconfigure moves the shard to a newer configuration, which must already be durable. Operations in
// progress restart in the new configuration, unless they belong to a term that has ended.
func (s *Shard) Reconfigure(now Now, placement *ring.Placement) {
	epoch := placement.Configuration().Epoch
	if epoch <= s.epoch {
		panic("register: Reconfigure to an epoch that is not newer")
	}
	if !s.begin(now) {
		return
	}
	continues := placement.Configuration().Continues(s.placement.Configuration())
	s.placement, s.epoch = newPlacement(placement, s.cfg.Self), epoch
	if !continues {
		s.beginTerm()
	}
	s.reservations = newReservations(s.cfg.MaxPromises)
	for _, n := range sortedKeys(s.rounds) {
		r := s.rounds[n]
		s.retryRound(r, false)
		if q := r.queue; q.round == nil {
			s.timers.stop(&q.backoff)
			s.startRound(q)
		}
	}
	for _, n := range sortedKeys(s.reads) {
		if r := s.reads[n]; r != nil {
			s.restartRead(r)
		}
	}
	early := s.early
	s.early = nil
	for i := range early {
		s.step(early[i].from, &early[i].msg)
	}
	s.drain()
}

// restartRead restarts a read under a new number.
func (s *Shard) restartRead(r *read) {
	delete(s.reads, r.number)
	s.timers.stop(&r.hedge)
	*r = read{number: s.nextNumber(), token: r.token, term: r.term, key: r.key, group: s.placement.readers(r.key), stale: r.stale, fetch: r.fetch, expiry: r.expiry, hedge: r.hedge}
	s.reads[r.number] = r
	s.sendReads(r)
}

// Adopt stores a cell that another owner has accepted, under the same condition as a late Accept: its
// ballot must not be below the promise. If a promise prevents that, or if a fence leaves either the local
// or the copied cell undecided, Adopt rewrites the key instead, as Rewrite does. The result is Done once
// this node's cell is durable or the rewrite has finished. It is Refused if the cell was copied in another
// epoch.
func (s *Shard) Adopt(now Now, token uint64, epoch uint64, key string, cell Cell) {
	if !s.begin(now) {
		return
	}
	defer s.drain()
	if err := s.clock.observe(max(cell.Accepted.Time, cell.Value.Write().Time), s.now.Wall); err != nil {
		s.answerCaller(Result{Token: token, Outcome: Drifted})
		return
	}
	if epoch != s.epoch || !s.owns(key) {
		s.answerCaller(Result{Token: token, Outcome: Refused})
		return
	}
	have, seq, ok := s.loadFor(token, key)
	if !ok || s.parkCopy(token, key, &have, &cell, func() { s.Adopt(s.now, token, epoch, key, cell) }) {
		return
	}
	s.fences.Clean(0, &cell.Value)
	if s.mustSettle(&have, &cell) {
		s.rewrite(token, key, 0)
		return
	}
	promised := s.acceptor.promised(key, have.Accepted)
	if !holds(ruleMergeFloor) {
		promised = s.acceptor.explicit[key]
	}
	if !holds(ruleMergePromise) {
		promised = have.Accepted
	}
	switch {
	case have.Accepted == cell.Accepted && len(cell.Value.Tags) < len(have.Value.Tags) && s.fences.mayBeDead(s.cfg.Self, &have.Value):
		seq = s.storeCell(key, cell) // the same cell, and the sender knows that it counts
	case !have.Accepted.Less(cell.Accepted):
	case cell.Accepted.Less(promised):
		s.rewrite(token, key, 0)
		return
	default:
		seq = s.storeCell(key, cell)
	}
	if seq <= s.synced {
		s.answerCaller(Result{Token: token, Outcome: Done})
		return
	}
	s.heldResults = append(s.heldResults, heldResult{seq, Result{Token: token, Outcome: Done}})
}

// Bound returns an upper bound on the timestamps of all promises of this shard.
func (s *Shard) Bound() uint64 { return maxBallot(s.acceptor.floor, s.acceptor.top).Time }

// RaiseFloor promises all ballots up to bound for every key, and so takes over the promises of the owners that
// this node succeeds. Without it, a proposer with a slow clock could get a value chosen below a cell that
// was prepared, and accepted by some owner, before the ring changed. The result is Done once the promise
// survives a restart. Adopting a cell afterward costs a ballot round, so RaiseFloor should be called last.
// In a forced configuration, the promise also covers the fencing tokens that the shard knows of.
func (s *Shard) RaiseFloor(now Now, token uint64, bound uint64) {
	if !s.begin(now) {
		return
	}
	if err := s.clock.observe(bound, s.now.Wall); err != nil {
		s.answerCaller(Result{Token: token, Outcome: Drifted})
		return
	}
	if s.placement.Configuration().Forced {
		bound = max(bound, s.observeTokens())
	}
	s.raise(token, bound)
	s.drain()
}

// observeTokens moves the clock up to the tokens in the fence table, and returns the newest one. A forced
// removal can lose a lock, and all promises for it, while its fence survives. The next holder's token must
// still be newer than that fence. A token beyond MaxDrift is skipped, so that one lock cannot block the
// recovery of the ring.
func (s *Shard) observeTokens() (newest uint64) {
	for _, e := range s.fences {
		if token := max(e.InForce(), e.Drop.Token); s.clock.observe(token, s.now.Wall) == nil {
			newest = max(newest, token)
		}
	}
	return newest
}

func (s *Shard) raise(token uint64, bound uint64) {
	if bound > s.durableMark {
		s.advanceMark(bound)
		s.parked = append(s.parked, func() { s.raise(token, bound) })
		return
	}
	if holds(ruleBound) {
		s.acceptor.raise(ceiling(bound))
	}
	s.answerCaller(Result{Token: token, Outcome: Done})
}

// Drop removes the cells of those keys that this node does not own. It skips the others, except that it replaces their
// values with tombstones in a clearing configuration. The result is Done once that is on the disk.
func (s *Shard) Drop(now Now, token uint64, keys []string) {
	if !s.begin(now) {
		return
	}
	var seq uint64
	for _, key := range keys {
		if !s.owns(key) {
			seq = s.write(Write{Key: key, Drop: true})
			s.addPending(key, Cell{}, seq)
			continue
		}
		cell, _, ok := s.loadFor(token, key)
		if !ok {
			return
		}
		if s.mustClear(key, &cell.Value) {
			seq = s.storeCell(key, cell)
		}
	}
	if seq == 0 {
		s.answerCaller(Result{Token: token, Outcome: Done})
		return
	}
	s.heldResults = append(s.heldResults, heldResult{seq, Result{Token: token, Outcome: Done}})
}

// releaseResults delivers the results that were waiting for writes up to seq.
func (s *Shard) releaseResults(seq uint64) {
	kept := s.heldResults[:0]
	for i, a := range s.heldResults {
		if a.seq <= seq {
			s.ready.Results = slices.Grow(s.ready.Results, len(s.heldResults)-i) // copied cells arrive in hundreds
			s.answerCaller(a.res)
		} else {
			kept = append(kept, a)
		}
	}
	clear(s.heldResults[len(kept):])
	s.heldResults = kept
}

// Epoch returns the shard's current epoch.
func (s *Shard) Epoch() uint64 { return s.epoch }

// Learn stores a cell that is known to be chosen: in this joint epoch, a majority of the key's owners in
// Old was seen to hold it at exactly this ballot. Unlike Adopt, Learn ignores promises.
//
// That is safe, because no proposer can observe the broken promise. Suppose that this owner promised p and
// then learns a value chosen at a lower ballot b. Each member of the majority that accepted b did so before
// it promised p, so the proposer of p has heard of b from at least one of them, and built on it. This owner
// withheld nothing above b from that proposer (Lamport 2001, P2c).
//
// The chosen value may have been deleted and its tombstone forgotten since, in which case learning it late
// would bring it back. Therefore nothing is forgotten in a joint epoch, and nothing is learned in a final
// one.
//
// The result is Done once the cell, or a newer one, is durable at this node. It is Refused if the cell was
// copied in another epoch.
func (s *Shard) Learn(now Now, token uint64, epoch uint64, key string, cell Cell) {
	if !s.begin(now) {
		return
	}
	defer s.drain()
	if err := s.clock.observe(max(cell.Accepted.Time, cell.Value.Write().Time), s.now.Wall); err != nil {
		s.answerCaller(Result{Token: token, Outcome: Drifted})
		return
	}
	if epoch != s.epoch || !s.joint() || !s.owns(key) {
		s.answerCaller(Result{Token: token, Outcome: Refused})
		return
	}
	have, seq, ok := s.loadFor(token, key)
	if !ok || s.parkCopy(token, key, &have, &cell, func() { s.Learn(s.now, token, epoch, key, cell) }) {
		return
	}
	cell.Value = cell.Value.settled()
	if s.mustSettle(&have, &cell) {
		s.rewrite(token, key, 0)
		return
	}
	if have.Accepted.Less(cell.Accepted) || have.Accepted == cell.Accepted && s.fences.mayBeDead(s.cfg.Self, &have.Value) {
		seq = s.storeCell(key, cell)
	}
	if seq <= s.synced {
		s.answerCaller(Result{Token: token, Outcome: Done})
		return
	}
	s.heldResults = append(s.heldResults, heldResult{seq, Result{Token: token, Outcome: Done}})
}

func (s *Shard) joint() bool { return s.placement.Configuration().Joint() }
