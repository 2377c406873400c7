package vote

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file turns a caller's batch into a bundle, once no vote of this member is in its way.

// Request is a caller's transaction.
type Request struct {
	Batch *register.Batch
	// Term is the term in which the batch may take effect; see register.Shard.SubmitIn.
	Term uint64
	// Done receives the outcome, once. It must not call the Member.
	//
	//	Done      The batch committed. after holds the Head of each accessed key.
	//	Refused   This member's cells do not meet the batch's conditions. No other member was asked.
	//	Held      An intent, a holder or another vote is in the way, or the other members did not vote for it.
	//	NoQuorum  The batch is not valid, members cannot vote on it now, or Cancel ended it before it was sent.
	//	Unknown   The batch may have committed, or may still commit.
	//
	// Only Done and Unknown have any effect.
	Done func(outcome register.Outcome, after []register.Value)

	claims   []register.Claim
	keys     []string
	deadline time.Duration // of waiting for other votes
	sent     bool
	ended    bool
}

func (r *Request) end(outcome register.Outcome, after []register.Value) {
	if !r.ended {
		r.ended = true
		r.Done(outcome, after)
	}
}

// Commit starts a transaction. It validates the batch, because a member could not restart with a stored vote
// that it cannot decode.
func (m *Member) Commit(r *Request) {
	b := r.Batch
	if !b.Valid() {
		r.end(register.NoQuorum, nil)
		return
	}
	r.claims = make([]register.Claim, 0, len(b.Accesses)+len(b.Sessions))
	for i := range b.Accesses {
		c := register.Claim{Key: b.Accesses[i].Key}
		if b.Accesses[i].Change != nil {
			c.Value = unknownValue
		}
		r.claims = append(r.claims, c)
	}
	for _, id := range b.Sessions {
		r.claims = append(r.claims, register.Claim{Key: register.SessionKey(id), Session: true})
	}
	r.keys = (&Bundle{Claims: r.claims}).keys()
	m.start(r)
}

// unknownValue marks a claim as a write until its value has been computed.
var unknownValue = &register.Value{}

// Cancel ends a request whose caller has stopped waiting. A vote in progress continues.
func (m *Member) Cancel(r *Request) {
	if r.sent {
		r.end(register.Unknown, nil)
	} else {
		r.end(register.NoQuorum, nil)
	}
}

// maxWaiting limits the requests that wait for this member's votes or for the end of a suspension.
const maxWaiting = MaxOpen

// resumption is the key in Member.waiting of the requests that wait for the end of a suspension.
const resumption = ""

// start sends a request to the members, makes it wait, or ends it.
func (m *Member) start(r *Request) {
	switch {
	case r.ended:
		return
	case m.voters == nil || !m.hasCapacity(register.MaxBatchData) || !m.scoped && !m.majorityUsable(m.voters):
		r.end(register.NoQuorum, nil)
		return
	case m.suspensions > 0:
		m.wait(r, resumption)
		return
	}
	locked := m.env.Lock(append(r.keys, issuerKey))
	shards := locked[:len(r.keys)]
	for i, s := range shards {
		if s.HeldAgainst(&r.claims[i]) {
			m.env.Unlock(Write{}, nil)
			m.wait(r, r.keys[i])
			return
		}
	}
	whole := m.address(r, shards)
	cells, outcome := m.load(r, whole, shards)
	if outcome != register.Done {
		m.env.Unlock(Write{}, nil)
		r.end(outcome, nil)
		return
	}
	if !holds(ruleUniqueBallot) {
		locked = shards
	}
	ballot, ok := m.issue(locked)
	if !ok {
		m.env.Unlock(Write{}, func() { m.start(r) })
		return
	}
	msg, after, outcome := m.bundle(r, whole, shards, cells, ballot)
	if outcome != register.Done {
		m.env.Unlock(Write{}, nil)
		r.end(outcome, nil)
		return
	}
	body := AppendMessage(nil, msg)
	v := m.open(msg, ownedBy(m.self, whole, r.keys), ownedBy(m.self, whole, shards), len(body))
	v.tally, r.sent = &tally{request: r, whole: whole, after: after}, true
	m.env.Unlock(Write{Ballot: ballot, Vote: body}, func() { m.onVoted(m.self, ballot) })
	m.solicit(v, body)
}

// load returns a request's cells in the locked shards, and moves the shards' clocks past them. The outcome is
// Done unless the request cannot continue. The batch supplies the cells of keys that this member does not own.
func (m *Member) load(r *Request, whole *Bundle, shards []*register.Shard) ([]register.Cell, register.Outcome) {
	if whole == nil {
		return nil, register.NoQuorum
	}
	cells, now := make([]register.Cell, len(shards)), m.env.Now()
	for i, s := range shards {
		var cell register.Cell
		owned, ok := whole.owns(m.self, i), r.claims[i].Session // only its owners check a session
		if owned {
			cell, ok = s.Peek(r.keys[i])
		} else if !ok && r.Batch.Accesses[i].Cell != nil {
			cell, ok = *r.Batch.Accesses[i].Cell, true
		}
		termOver := r.Term != register.AnyTerm && r.Term != s.Term()
		if !ok || termOver || s.Epoch() != m.conf.Epoch || s.Outdated(r.Batch.Fences) || !s.Observe(now, max(cell.Accepted.Time, cell.Value.Write().Time)) {
			return nil, register.NoQuorum
		}
		if owned && r.claims[i].Session && !cell.Value.IsLiveSession() {
			return nil, register.Refused
		}
		cells[i] = cell
	}
	return cells, register.Done
}

// issuerKey selects a shard that takes part in issuing every ballot. A ballot identifies a transaction, and the
// shards of two transactions with different keys could otherwise issue the same one.
const issuerKey = register.VotePrefix

// issue returns a ballot that none of the locked shards has used or will use. It also reserves the timestamp
// before it, as the ID of the operation. If it returns false, the shards must sync their marks first.
func (m *Member) issue(shards []*register.Shard) (ballot register.Ballot, ok bool) {
	now := m.env.Now()
	if !shards[0].Observe(now, max(m.peerTime, m.peerForgot.Time)) {
		m.peerTime, m.peerForgot = 0, register.Ballot{} // that member's clock is too far ahead
	}
	last := now.Wall
	for _, s := range shards {
		last = max(last, s.Clock(), s.Bound())
	}
	ballot, ok = register.Ballot{Time: last + 2, Node: m.self}, true
	if m.scoped {
		ballot = m.placeStatus(shards[0], ballot)
	}
	for _, s := range shards {
		ok = s.ReserveTime(ballot.Time) && ok
	}
	return ballot, ok
}

// newLineageAge is how far back the lineage of a new key reaches in a vote with a scope. The coordinator cannot
// tell from its own shards what the owners have forgotten, but they keep every tombstone for longer than this.
const newLineageAge = 10 * time.Second

// bundle applies a request to its cells, and so completes whole. If the outcome is Done, this member can vote
// for msg, which has its own part.
func (m *Member) bundle(r *Request, whole *Bundle, shards []*register.Shard, cells []register.Cell, ballot register.Ballot) (msg *Message, after []register.Value, outcome register.Outcome) {
	forgot := m.peerForgot
	if m.scoped {
		if recent := register.Timestamp(register.TimeOf(ballot.Time).Add(-newLineageAge)); forgot.Time < recent {
			forgot = register.Ballot{Time: recent}
		}
	}
	cur := make([]register.Value, len(r.Batch.Accesses))
	for i := range cur {
		if cur[i] = cells[i].Value; cells[i].IsZero() {
			cur[i] = shards[i].Missing(ballot.Time, forgot)
		}
	}
	next, outcome := r.Batch.Apply(cur, register.Past{Write: ballot, Op: register.OpID{Time: ballot.Time - 1, Node: m.self}})
	if outcome != register.Done {
		return nil, nil, outcome
	}
	for i, v := range next {
		r.claims[i].Base, r.claims[i].Value = cells[i].Accepted, v
		if v == nil {
			v = &cur[i]
		}
		cur[i] = v.Head()
	}
	msg = &Message{Kind: MsgVote, Epoch: m.conf.Epoch, Ballot: ballot, Bundle: whole.partFor(m.self)}
	if !m.check(msg, ownedBy(m.self, whole, shards), ownedBy(m.self, whole, cells), &Message{}) {
		return nil, nil, register.Held
	}
	return msg, cur, register.Done
}

// wait queues a request until this member's votes on key have closed. Votes of other coordinators may hold
// the key forever, so the wait is bounded unless the queue advances.
func (m *Member) wait(r *Request, key string) {
	if m.waiters >= maxWaiting {
		r.end(register.NoQuorum, nil)
		return
	}
	m.waiters++
	if r.deadline == 0 {
		r.deadline = m.now() + m.patience()
	}
	m.wakeAt(r.deadline)
	m.waiting[key] = append(m.waiting[key], r)
}

// wake starts the requests that wait for any of keys, in order, until one has to wait for the same key again.
func (m *Member) wake(keys ...string) {
	for _, key := range keys {
		queue := m.waiting[key]
		delete(m.waiting, key)
		advanced := false
		for i, r := range queue {
			m.waiters--
			if m.start(r); len(m.waiting[key]) > 0 {
				m.waiting[key] = append(m.waiting[key], queue[i+1:]...)
				break
			}
			advanced = advanced || r.sent
		}
		if advanced { // nobody is starving, and intents would be slower than the rest of the queue
			deadline := m.now() + m.patience()
			for _, r := range m.waiting[key] {
				r.deadline = deadline
			}
		}
	}
}

// expireRequests ends the requests that have waited for too long.
func (m *Member) expireRequests(now time.Duration) {
	for _, key := range slices.Sorted(maps.Keys(m.waiting)) {
		m.waiting[key] = slices.DeleteFunc(m.waiting[key], func(r *Request) bool {
			if r.deadline <= now {
				r.end(register.Held, nil)
			} else {
				m.wakeAt(r.deadline)
			}
			if r.ended {
				m.waiters--
			}
			return r.ended
		})
		if len(m.waiting[key]) == 0 {
			delete(m.waiting, key)
		}
	}
}
