package register

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Now is the time of an input. Mono is monotonic and drives timers and timeouts. Wall is a Timestamp that
// feeds the hybrid logical clock, and may be wrong.
type Now struct {
	Mono time.Duration
	Wall uint64
}

// Shard is one node's part of the protocol for a subset of the keys. It acts as an acceptor for the keys
// that the node owns, and as a proposer and reader for all of them. Each input is a method call that takes
// the current time, after which Ready returns the output. A Shard is not safe for concurrent use. Shards
// share no state. A Shard must not be copied.
//
// The following invariants hold between inputs, until the shard has stopped. Safety rests on the first three groups.
//
// Configuration:
//
//   - epoch is that of placement, and term <= epoch. Neither ever decreases.
//   - Every round in progress belongs to epoch, and only replies from that epoch count in its favor.
//
// Time:
//
//   - The clock never goes backward. It may follow other nodes beyond durableMark, but the shard issues no timestamp
//     above that mark.
//   - durableMark <= pendingMark. At most one mark is being written: either markSeq is 0 and the two are equal, or
//     synced < markSeq <= seq.
//
// Durability:
//
//   - Writes are numbered from 1 without gaps, and become durable in that order, so synced <= seq.
//   - unsynced lists the writes of cells above synced, in order, and pending has the last one of each key. The acceptor's
//     cell is the one in pending if there is one, and otherwise the one in Config.Cells.
//   - A Promise, an Accepted or a Cell message waits in heldMessages until the write of its cell is durable. heldMessages
//     and heldResults have only entries above synced.
//
// Operations:
//
//   - ops has exactly the changes that have not ended, and reads the reads. Each of a local caller has an entry in
//     callers, which is removed with its only result.
//   - A change has at most one outstanding Forward. It is in forwards under that number, and also in forwarded if it
//     writes. Meanwhile it is in no queue.
//   - A queue has at most one round, and rounds has exactly those. A round may still carry changes that have ended, but a
//     queue does not.
//   - Changes, reads, rounds and Forwards take their numbers from one sequence, so a reply matches at most one of them.
//   - local is empty: an input ends only after the shard has processed its messages to itself.
type Shard struct {
	cfg       Config
	placement placement
	epoch     uint64
	term      uint64 // see Term
	now       Now
	clock     Clock
	err       error

	// durableMark is the durable high-water mark. The shard issues no ballot and sends no promise above it.
	// pendingMark is the mark that is being written, and markSeq is the sequence number of that write.
	durableMark, pendingMark uint64
	markSeq                  uint64
	// markBegan is the timestamp at which the last mark was handed out, and markLatency how far the clock
	// moved until the last one was durable.
	markBegan   uint64
	markLatency time.Duration
	parked      []func() // callbacks that wait for a higher mark

	acceptor     acceptor
	held         holdTable // the keys of open votes
	fences       Fences
	pending      map[string]pendingCell
	unsynced     []pendingKey // the writes in pending, and superseded ones, in order
	seq          uint64       // last write handed out
	synced       uint64       // last durable write
	heldMessages []heldMessage
	heldResults  []heldResult
	early        []earlyMessage // requests from an epoch that the shard has not entered

	ops          map[uint64]*op         // by number
	callers      map[uint64]func()      // by token; each function cancels its operation
	queues       map[string]*queue      // by queue name, for keys with changes in progress
	reservations reservations           // ballots that owners have promised to this node in advance
	preempted    map[string]*timer      // by key; see observeOutbid
	rightsOfWay  map[string]*rightOfWay // by key
	rounds       map[uint64]*round      // by number
	reads        map[uint64]*read       // by number
	forwards     map[uint64]*op         // by number
	forwarded    map[string][]*op       // the writes in forwards, by key, oldest first
	lateForwards map[uint64]*op         // by each number in op.lateForwards
	lastNumber   uint64                 // last number used; starts at a random value
	takersForgot Ballot                 // see guessForgot
	timers       timers

	selector ownerSelector
	latency  latencies

	local []Envelope // messages to this shard itself
	ready Ready
}

type pendingCell struct {
	cell Cell
	seq  uint64
}

type pendingKey struct {
	key string
	seq uint64
}

// maxSpare is the largest capacity of Shard.local that is kept for reuse.
const maxSpare = 64

// heldMessage is a reply that waits for a write to be durable.
type heldMessage struct {
	seq uint64
	env Envelope
}

// NewShard returns a freshly started shard. It has no explicit promises, and its floor is derived from
// cfg.Mark.
func NewShard(cfg Config, placement *ring.Placement) *Shard {
	cfg.setDefaults()
	s := &Shard{
		cfg: cfg, placement: newPlacement(placement, cfg.Self), epoch: placement.Configuration().Epoch,
		term:        placement.Configuration().Epoch,
		clock:       Clock{maxDrift: cfg.MaxDrift},
		durableMark: cfg.Mark.HighWater, pendingMark: cfg.Mark.HighWater,
		acceptor: newAcceptor(cfg.Mark, cfg.MaxPromises), fences: Fences{},
		pending: map[string]pendingCell{},
		ops:     map[uint64]*op{}, callers: map[uint64]func(){}, queues: map[string]*queue{}, rounds: map[uint64]*round{},
		reservations: newReservations(cfg.MaxPromises),
		reads:        map[uint64]*read{}, forwards: map[uint64]*op{}, lateForwards: map[uint64]*op{},
		forwarded: map[string][]*op{}, preempted: map[string]*timer{}, rightsOfWay: map[string]*rightOfWay{},
	}
	s.selector = ownerSelector{cfg: &s.cfg, now: &s.now, placement: &s.placement, peers: map[ring.Node]peer{}}
	s.latency = latencies{cfg: &s.cfg, now: &s.now}
	if holds(ruleReissue) {
		s.clock.last = cfg.Mark.HighWater
	}
	for i := range cfg.Fences {
		s.learnFence(&cfg.Fences[i])
	}
	// Start at a random number, so that a reply to a request from before a restart does not match a new
	// request.
	s.lastNumber = cfg.Rand.Uint64() >> 1
	if cfg.Cells == nil { // a client persists nothing, because it gets a new ID at each start
		s.durableMark, s.pendingMark = MaxTime, MaxTime
	}
	return s
}

// Ready returns and clears the output of all inputs since the last call. The caller owns the returned
// slices.
func (s *Shard) Ready() Ready {
	r := s.ready
	s.ready = Ready{}
	return r
}

// Reuse makes the next Ready return its messages in the memory of msgs, which the caller must no longer
// use.
func (s *Shard) Reuse(msgs []Envelope) { s.ready.Messages = append(msgs[:0], s.ready.Messages...) }

// Err returns the store error that stopped the shard, or nil. A stopped shard ignores all input.
func (s *Shard) Err() error { return s.err }

// Clock returns the newest timestamp issued or observed.
func (s *Shard) Clock() uint64 { return s.clock.Last() }

// Busy returns the number of operations in progress.
func (s *Shard) Busy() int { return len(s.ops) + len(s.reads) }

// Promises returns the number of explicit promises, and the floor.
func (s *Shard) Promises() (int, Ballot) { return len(s.acceptor.explicit), s.acceptor.floor }

// Deadline returns the time at which Tick should next be called, or false if no timer is set.
func (s *Shard) Deadline() (time.Duration, bool) {
	if len(s.timers) == 0 {
		return 0, false
	}
	return s.timers[0].at, true
}

// Tick fires the timers that are due.
func (s *Shard) Tick(now Now) {
	if !s.begin(now) {
		return
	}
	for fire := s.timers.pop(now.Mono); fire != nil; fire = s.timers.pop(now.Mono) {
		fire()
	}
	s.drain()
}

// Step processes a message from another node.
func (s *Shard) Step(now Now, from ring.Node, m *Message) {
	if !s.begin(now) {
		return
	}
	s.step(from, m)
	s.drain()
}

// Unsent reports that the transport definitely did not deliver a message.
func (s *Shard) Unsent(now Now, env *Envelope) {
	if !s.begin(now) {
		return
	}
	switch env.Msg.Kind {
	case MsgPrepare, MsgAccept, MsgOffer:
		if r := s.rounds[env.Msg.Round]; r != nil {
			if i := r.group.Index(env.To); i >= 0 {
				r.unsent |= 1 << i
				if r.phase == phasePrepare && r.no&^r.unsent == 0 && r.yes>>i&1 == 0 {
					// No owner has rejected the round. Let it run until it times out or the node returns,
					// so that the result can tell the caller how many owners answered.
					r.no |= 1 << i
					s.continueIfAllAnswered(r)
				} else {
					s.voteNo(r, env.To)
				}
			}
		}
	case MsgRead:
		if r := s.reads[env.Msg.Round]; r != nil {
			s.readAll(r) // the owners that were asked are too few without this one
		}
	case MsgForward:
		s.forwardFailed(env.Msg.Round, false)
	}
	s.drain()
}

// AwaitsSync reports whether a reply or a result is waiting for a write to become durable.
func (s *Shard) AwaitsSync() bool {
	return len(s.heldMessages) > 0 || len(s.heldResults) > 0 || s.markSeq != 0
}

// Synced reports that every write up to seq is durable.
func (s *Shard) Synced(now Now, seq uint64) {
	if seq > s.seq {
		panic(fmt.Sprintf("register: write %d reported durable, only %d handed out", seq, s.seq))
	}
	if !s.begin(now) || seq <= s.synced {
		return
	}
	s.synced = seq
	n := 0
	for ; n < len(s.unsynced) && s.unsynced[n].seq <= seq; n++ {
		if w := s.unsynced[n]; s.pending[w.key].seq == w.seq {
			delete(s.pending, w.key)
		}
	}
	s.unsynced = slices.Delete(s.unsynced, 0, n)
	kept := s.heldMessages[:0]
	for _, h := range s.heldMessages {
		if h.seq <= seq {
			s.post(h.env.To, h.env.Msg)
		} else {
			kept = append(kept, h)
		}
	}
	clear(s.heldMessages[len(kept):])
	s.heldMessages = kept
	s.releaseResults(seq)
	if s.markSeq != 0 && s.markSeq <= seq {
		s.durableMark, s.markSeq, s.markLatency = s.pendingMark, 0, TimeOf(now.Wall).Sub(TimeOf(s.markBegan))
		parked := s.parked
		s.parked = nil
		for _, resume := range parked {
			resume()
		}
	}
	s.drain()
}

// Reachable tells the shard whether the transport and the failure detector consider a node reachable. It
// affects only which nodes are asked first and when rounds are retried.
func (s *Shard) Reachable(now Now, node ring.Node, up bool) {
	if !s.begin(now) || s.selector.isReachable(node) == up {
		return
	}
	s.selector.setReachable(node, up)
	if up {
		for _, key := range sortedKeys(s.queues) {
			q := s.queues[key]
			if q == nil {
				continue
			}
			if r := q.round; r != nil && r.shouldRestartFor(node, s.now.Mono) {
				s.retryRound(r, false)
			}
			if s.restoresQuorum(q, node) {
				s.resetTimeout(q)
			}
			if q.round == nil {
				s.timers.stop(&q.backoff)
				s.startRound(q)
			}
		}
	} else {
		for _, n := range sortedKeys(s.rounds) {
			if r := s.rounds[n]; r != nil {
				s.limitWaitForSuspects(r)
			}
		}
		for _, n := range sortedKeys(s.forwards) {
			if o := s.forwards[n]; o != nil && o.to == node {
				s.forwardFailed(n, true)
			}
		}
	}
	s.drain()
}

// SetSlow replaces the list of slow nodes, which may include this node. It affects only which nodes are
// asked first, and which a rejected round waits for. The shard retains the slice.
func (s *Shard) SetSlow(slow []ring.Node) { s.selector.slow = slow }

// begin records the time of an input. It returns false if the shard has stopped.
func (s *Shard) begin(now Now) bool {
	s.now = now
	return s.err == nil
}

// drain delivers the messages that the shard sent to itself.
func (s *Shard) drain() {
	for i := 0; i < len(s.local) && s.err == nil; i++ {
		env := s.local[i] // copied, because step may append to the slice
		s.step(env.To, &env.Msg)
	}
	clear(s.local)
	if s.local = s.local[:0]; cap(s.local) > maxSpare {
		s.local = nil
	}
}

// step dispatches one message, which may be from this shard itself.
func (s *Shard) step(from ring.Node, m *Message) {
	isRequest := m.Writes() || m.Kind == MsgRead
	if err := s.clock.observe(m.Time, s.now.Wall); err != nil && m.Kind != MsgResult {
		if isRequest {
			s.send(from, Message{Kind: MsgDrift, Key: m.Key, Round: m.Round})
		} else {
			s.onDrift(from, m)
		}
		return
	}
	if isRequest && m.newest() > m.Time {
		return // a valid request has no timestamp ahead of its sender's clock
	}
	if m.Epoch != s.epoch && !s.admitOtherEpoch(from, m, isRequest) {
		return
	}
	if !isRequest {
		s.selector.observeReply(from)
	}
	s.receiveFences(m.Fences)
	switch m.Kind {
	case MsgPrepare:
		s.onPrepare(from, m)
	case MsgAccept:
		s.onAccept(from, m)
	case MsgOffer:
		s.onOffer(from, m)
	case MsgRead:
		s.onRead(from, m)
	case MsgForward:
		s.onForward(from, m)
	case MsgPromise:
		s.onPromise(from, m)
	case MsgAccepted:
		s.onAccepted(from, m)
	case MsgRefuse:
		s.onRefuse(from, m)
	case MsgDecline:
		s.onDecline(from, m)
	case MsgCell:
		s.onCell(from, m)
	case MsgResult:
		s.onResult(m)
	case MsgExpired:
		s.onExpired(m)
	case MsgStale:
		s.onStale(from, m)
	case MsgDrift:
		s.onDrift(from, m)
	}
}

// send sets the epoch of a message and posts it.
func (s *Shard) send(to ring.Node, m Message) {
	m.Epoch = s.epoch
	s.post(to, m)
}

// sendAll sends a message to every owner in a group.
func (s *Shard) sendAll(g *ring.Group, m Message) { s.sendTo(g, g.All(), m) }

// sendTo sends a message to a set of owners.
func (s *Shard) sendTo(g *ring.Group, set uint16, m Message) {
	s.ready.Messages = slices.Grow(s.ready.Messages, bits.OnesCount16(set))
	for i, o := range g.Owners() {
		if set>>i&1 == 1 {
			s.send(o, m)
		}
	}
}

// post stamps a message with the current clock and queues it for delivery.
func (s *Shard) post(to ring.Node, m Message) {
	m.Time = s.clock.Last()
	if to == s.cfg.Self {
		s.local = append(s.local, Envelope{to, m})
		return
	}
	s.ready.Messages = append(s.ready.Messages, Envelope{to, m})
}

// sendAfter sends a message once the write seq is durable.
func (s *Shard) sendAfter(seq uint64, to ring.Node, m Message) {
	if seq <= s.synced {
		s.send(to, m)
		return
	}
	m.Epoch = s.epoch
	s.heldMessages = append(s.heldMessages, heldMessage{seq, Envelope{to, m}})
}

func (s *Shard) nextNumber() uint64 {
	s.lastNumber++
	return s.lastNumber
}

func sortedKeys[K string | uint64, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
