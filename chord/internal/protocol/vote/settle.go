package vote

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file settles a vote that stays open, for example because its coordinator has died.

const (
	// minPatience and maxPatience bound how long a vote may stay open before a member settles it. Only
	// round trips that include slow syncs extend the upper bound.
	minPatience = 50 * time.Millisecond
	maxPatience = 2 * time.Second
	// perKiB is the time allowed for sending and syncing one KiB of a bundle, which assumes 5 MB/s.
	perKiB = 200 * time.Microsecond
	// maxDoublings is how often the interval between attempts to settle a vote is doubled.
	maxDoublings = 3
	// maxSampled limits the members whose round trips determine the patience, and maxTurns the turns in settling.
	maxSampled = 10
	maxTurns   = 8
)

// patience returns how long a vote is expected to stay open at most. Its usual two round trips and a half fit
// with room to spare.
func (m *Member) patience() time.Duration {
	slowest := min(m.openTime, maxPatience/4)
	for _, member := range m.voters[:min(len(m.voters), maxSampled)] {
		if roundTrip, usable := m.env.Peer(member); usable {
			slowest = max(slowest, roundTrip)
		}
	}
	return max(4*slowest, minPatience)
}

// recordOpenTime updates the estimate with a vote that its coordinator has closed, or is still working on.
func (m *Member) recordOpenTime(v *vote) {
	m.openTime += (min(m.now()-v.opened, maxPatience) - m.openTime) / 16
}

// settleDelay returns how long this member waits before its next attempt to settle v. The members take turns,
// so that they rarely compete for the status.
func (m *Member) settleDelay(v *vote) time.Duration {
	turn := 0
	for _, member := range v.Members {
		if turn < maxTurns && member < m.self && member != v.ballot.Node && m.self != v.ballot.Node && m.usable(member) {
			turn++
		}
	}
	patience := m.patience()
	return patience<<min(v.tries, maxDoublings) + time.Duration(turn)*patience/2 + time.Duration(v.size>>10)*perKiB
}

// onDue acts on a vote whose time is up.
func (m *Member) onDue(v *vote) {
	v.due = m.wakeAt(m.now() + m.settleDelay(v))
	switch t := v.tally; {
	case m.forced():
		m.ask(v, m.conf.Nodes())
	case v.proposing:
	case t != nil && v.Quorum(t.voted):
		m.propose(v, true)
	default:
		m.ask(v, v.Members)
	}
}

// ask asks members for their positions.
func (m *Member) ask(v *vote, members []ring.Node) {
	if v.tries++; v.tries == 1 {
		m.stats.Settled++
	}
	if v.answers == nil {
		v.answers = map[ring.Node]*Message{}
	}
	for _, member := range members {
		m.send(member, Message{Kind: MsgAsk, Ballot: v.ballot, Key: v.anchor()})
	}
}

// onAsk reports this member's position, once that is durable.
func (m *Member) onAsk(from ring.Node, msg *Message) {
	answer := Message{Kind: MsgPosition, Ballot: msg.Ballot, Position: NoVote}
	epoch, key := m.conf.Epoch, statusKey(msg.Ballot)
	shards := m.env.Lock([]string{msg.Key, key})
	cell, ok := shards[0].Peek(msg.Key)
	switch {
	case m.find(msg.Ballot) != nil:
		answer.Position = Voted
	case m.receipts[msg.Ballot] != nil, cell.Value.Includes(msg.Ballot) && holds(ruleApplied):
		answer.Position = Applied
	default:
		ok = ok && m.preempt(shards[0], msg)
	}
	if m.forced() {
		cell, loaded := shards[1].Peek(key)
		if s, err := statusOf(&cell.Value); err == nil {
			answer.Status, answer.Committed = cell.Accepted, s.committed
		}
		ok = ok && loaded
	}
	m.env.Unlock(Write{}, func() {
		if ok && epoch == m.conf.Epoch {
			m.send(from, answer)
		}
	})
}

func (m *Member) onPosition(from ring.Node, msg *Message) {
	v := m.find(msg.Ballot)
	switch {
	case v == nil || v.answers == nil:
		return
	case m.forced():
		m.onSurvivor(v, from, msg)
		return
	case v.proposing || !slices.Contains(v.Members, from):
		return
	case v.Scope != nil && msg.Epoch > m.conf.Epoch:
		return // that member may have dropped its vote or its receipt
	}
	if from == v.ballot.Node && from != m.self && msg.Position == Voted {
		m.recordOpenTime(v) // or a member that always settles first would never learn to wait
	}
	v.answers[from] = msg
	var sets [NoVote + 1]uint64
	for member, a := range v.answers {
		sets[a.Position] |= v.setOf(member)
	}
	switch {
	case sets[Applied] != 0 || v.isQuorum(sets[Voted]):
		m.propose(v, true)
	case v.isQuorum(sets[Voted] | sets[NoVote]):
		m.propose(v, false)
	}
}

// propose proposes an outcome to the status, and concludes the vote with the outcome that is chosen. After a
// failure, onDue tries again.
func (m *Member) propose(v *vote, committed bool) {
	key := statusKey(v.ballot)
	s := m.env.Lock([]string{key})[0]
	ok := !holds(ruleAboveCoordinator) || s.Observe(m.env.Now(), v.ballot.Time)
	if ok && v.tally != nil && !v.hasStatus {
		s.ReserveBallot(key, v.ballot) // a restart forgets the tally, so this happens once
	}
	m.env.Unlock(Write{}, nil)
	v.due = m.wakeAt(m.now() + m.settleDelay(v))
	if !ok {
		return
	}
	v.proposing, v.hasStatus, v.answers = true, true, nil
	data := appendStatus(nil, &status{committed: committed, epoch: v.epoch, key: v.anchor(), layout: v.layout(), members: v.solicited()})
	m.env.Submit(key, register.Change{Kind: register.Put, Data: data, If: true}, func(res register.Result) {
		switch {
		case res.Outcome == register.Done:
			m.onChosen(v, committed)
		case res.Outcome == register.Refused && !v.closed:
			m.env.Read(key, func(res register.Result) {
				if s, err := statusOf(&res.Value); res.Outcome == register.Done && err == nil {
					m.onChosen(v, s.committed)
				}
				v.proposing = false
			})
		default:
			v.proposing = false
		}
	})
}

// onChosen concludes a vote with the outcome in its status.
func (m *Member) onChosen(v *vote, committed bool) {
	v.proposing = false
	if v.closed || m.leftToSurvivors(v) {
		return
	}
	// In an epoch that this Member has not entered yet, the status may have been deleted without regard to
	// this vote.
	epoch := m.env.Lock([]string{statusKey(v.ballot)})[0].Epoch()
	m.env.Unlock(Write{}, nil)
	if epoch != m.conf.Epoch {
		return
	}
	if v.tally != nil && committed {
		m.recordOpenTime(v)
	}
	m.conclude(v, committed)
}
