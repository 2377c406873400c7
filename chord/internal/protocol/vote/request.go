package vote

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file turns the batches of callers into bundles, once no vote of this member is in their way.

// Request is a caller's transaction.
type Request struct {
	Batch *register.Batch
	// Term is the term in which the batch may take effect; see register.Shard.SubmitIn.
	Term uint64
	// Impatient makes the request end with Held instead of waiting for a vote of another coordinator.
	Impatient bool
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
	number   uint64        // in the order of arrival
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

// Commit starts transactions, in as few votes as it can.
func (m *Member) Commit(requests ...*Request) {
	for _, r := range requests {
		m.requests++
		r.number = m.requests
		r.prepare()
	}
	m.start(requests)
}

// prepare validates the batch, because a member could not restart with a stored vote that it cannot decode.
func (r *Request) prepare() {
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

// maxCandidateKeys limits the keys of the requests that are considered for one vote.
const maxCandidateKeys = 4 * register.MaxBatchKeys

// start sends each request to the members, makes it wait, or ends it.
func (m *Member) start(requests []*Request) {
	for {
		requests = slices.DeleteFunc(requests, func(r *Request) bool { return r.ended })
		switch {
		case len(requests) == 0:
			return
		case m.voters == nil || !m.hasCapacity(register.MaxBatchData) || !m.scoped && !m.majorityUsable(m.voters):
			for _, r := range requests {
				r.end(register.NoQuorum, nil)
			}
			return
		case m.suspensions > 0:
			for _, r := range requests {
				m.wait(r)
			}
			return
		}
		requests = m.startVote(requests)
	}
}

// startVote starts at most one vote. It returns the requests that did not fit into it.
func (m *Member) startVote(requests []*Request) (left []*Request) {
	var keys []string
	n := 0
	for ; n < len(requests) && (n == 0 || !m.scoped && len(keys) < maxCandidateKeys); n++ {
		keys = append(keys, requests[n].keys...)
	}
	locked := m.env.Lock(append(keys, issuerKey))
	p := newParty(len(keys), n > 1)
	for _, r := range requests[:n] {
		shards := locked[:len(r.keys)]
		if locked = locked[len(r.keys):]; m.mustWait(r, shards) {
			if r.Impatient && m.meetsRival(r) {
				r.end(register.Held, nil)
			} else {
				m.wait(r)
			}
			continue
		}
		if !p.admits(r) {
			left = append(left, r)
			continue
		}
		whole := m.address(r, shards)
		cells, outcome := m.load(r, whole, shards)
		if outcome == register.Done {
			outcome = r.Batch.Check(func(i int) *register.Value { return &cells[i].Value })
		}
		if outcome == register.Done && n > 1 && m.yields(r, shards, cells) {
			outcome = register.Held // Otherwise the whole party would lose its vote.
		}
		if outcome != register.Done {
			r.end(outcome, nil)
			continue
		}
		p.add(r, whole, shards, cells)
	}
	m.launch(p, locked[0])
	return append(left, requests[n:]...)
}

// yields reports whether it is a proposer's turn to write one of the keys of a request.
func (m *Member) yields(r *Request, shards []*register.Shard, cells []register.Cell) bool {
	now := m.env.Now()
	for i, s := range shards {
		if s.Check(now, register.Ballot{Time: now.Wall}, &r.claims[i], &cells[i]) == register.KeyHeld {
			return true
		}
	}
	return false
}

// launch starts the vote of a party, and unlocks the shards.
func (m *Member) launch(p *party, issuer *register.Shard) {
	if len(p.requests) == 0 {
		m.env.Unlock(Write{}, nil)
		return
	}
	issuers := p.shards
	if holds(ruleUniqueBallot) {
		issuers = append(issuers, issuer)
	}
	reserved := p.depth
	if !holds(rulePartyIndexes) {
		reserved = 1
	}
	ballot, ok := m.issue(issuers, reserved)
	if !ok {
		m.env.Unlock(Write{}, func() { m.start(p.requests) })
		return
	}
	msg, after := m.bundle(p, ballot)
	if !m.check(msg, ownedBy(m.self, p.whole, p.shards), ownedBy(m.self, p.whole, p.cells), &Message{}) {
		m.env.Unlock(Write{}, nil)
		for _, r := range p.requests {
			r.end(register.Held, nil)
		}
		return
	}
	body := AppendMessage(nil, msg)
	v := m.open(msg, ownedBy(m.self, p.whole, p.whole.keys()), ownedBy(m.self, p.whole, p.shards), len(body))
	v.tally = &tally{requests: p.requests, whole: p.whole, after: after}
	for _, r := range p.requests {
		r.sent = true
	}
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

// issue returns a ballot that none of the locked shards has used or will use. It also reserves depth timestamps
// before it: the ID of the operation, and the stamps of writes that later ones replace. If it returns false, the shards
// must sync their marks first.
func (m *Member) issue(shards []*register.Shard, depth uint64) (ballot register.Ballot, ok bool) {
	now := m.env.Now()
	if !shards[0].Observe(now, max(m.peerTime, m.peerForgot.Time)) {
		m.peerTime, m.peerForgot = 0, register.Ballot{} // that member's clock is too far ahead
	}
	last := now.Wall
	for _, s := range shards {
		last = max(last, s.Clock(), s.Bound())
	}
	ballot, ok = register.Ballot{Time: last + 1 + depth, Node: m.self}, true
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

// bundle applies the requests of a party to its cells, and so completes p.whole. msg has this member's own part.
func (m *Member) bundle(p *party, ballot register.Ballot) (msg *Message, after [][]register.Value) {
	forgot := m.peerForgot
	if m.scoped {
		if recent := register.Timestamp(register.TimeOf(ballot.Time).Add(-newLineageAge)); forgot.Time < recent {
			forgot = register.Ballot{Time: recent}
		}
	}
	cur := make([]register.Value, len(p.cells))
	for i := range cur {
		if cur[i] = p.cells[i].Value; p.cells[i].IsZero() {
			cur[i] = p.shards[i].Missing(ballot.Time, forgot)
		}
	}
	next, after := register.ApplyInOrder(p.batches, p.places, cur, register.Past{Write: ballot, Op: register.OpID{Time: ballot.Time - p.depth, Node: m.self}})
	for i := range p.claims {
		if c := &p.claims[i]; !c.Session {
			c.Base, c.Value = p.cells[i].Accepted, next[i]
		}
	}
	p.whole.Claims = p.claims
	return &Message{Kind: MsgVote, Epoch: m.conf.Epoch, Ballot: ballot, Bundle: p.whole.partFor(m.self)}, after
}
