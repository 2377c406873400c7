package vote

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file keeps the receipts of committed votes with a scope, and discards them in batches.

const (
	// maxReceipts limits a member's receipts. Beyond it, the member refuses to vote.
	maxReceipts = 1 << 16
	// pollInterval is the time between two rounds of polling and discarding.
	pollInterval = time.Second
	// receiptPatience is how long a member leaves a receipt to its coordinator, before it polls the others itself.
	receiptPatience = 8 * pollInterval
	// maxBallots limits the ballots of one message.
	maxBallots = 4096
)

// receipt records that this member has committed its part of a bundle.
type receipt struct {
	layout uint64
	// holders lists the members that may have the receipt too, and pending those that may still need it.
	holders, pending []ring.Node
	due              time.Duration // when to begin polling
}

// keepReceipt returns the write that replaces a committed vote with its receipt.
func (m *Member) keepReceipt(v *vote) Write {
	r := m.addReceipt(v.ballot, v.Bundle)
	if v.tally != nil {
		// Unless these are all members, the status has been chosen, and the others will find that.
		r.pending, r.due = slices.Clone(v.tally.voted), 0
	}
	msg := Message{Kind: MsgReceipt, Epoch: v.epoch, Ballot: v.ballot, Bundle: &Bundle{Members: v.Members, Scope: v.Scope}}
	return Write{Ballot: v.ballot, Vote: AppendMessage(nil, &msg)}
}

func (m *Member) addReceipt(ballot register.Ballot, b *Bundle) *receipt {
	now := m.now()
	if len(m.receipts) == 0 {
		m.nextPoll = m.wakeAt(now + pollInterval)
	}
	r := &receipt{layout: b.layout(), holders: b.solicited(), pending: b.solicited(), due: now + receiptPatience}
	m.receipts[ballot] = r
	return r
}

// pollReceipts has all holders discard the receipts that nobody needs, and asks about the others.
func (m *Member) pollReceipts(now time.Duration) {
	if len(m.receipts) == 0 {
		return
	}
	if now >= m.nextPoll {
		m.nextPoll = now + pollInterval
		polls, discards := map[ring.Node][]register.Ballot{}, map[ring.Node][]register.Ballot{}
		for ballot, r := range m.receipts {
			switch {
			case r.due > now:
			case len(r.pending) == 0 || !holds(ruleKeepReceipt):
				for _, member := range r.holders {
					discards[member] = append(discards[member], ballot)
				}
			default:
				for _, member := range r.pending {
					polls[member] = append(polls[member], ballot)
				}
			}
		}
		m.sendBallots(MsgDiscard, discards)
		m.sendBallots(MsgPoll, polls)
	}
	m.wakeAt(m.nextPoll)
}

// sendBallots sends each member its ballots, unless it seems to be down.
func (m *Member) sendBallots(kind Kind, ballots map[ring.Node][]register.Ballot) {
	for _, member := range slices.Sorted(maps.Keys(ballots)) {
		if member != m.self && !m.usable(member) {
			continue
		}
		slices.SortFunc(ballots[member], register.Ballot.Compare)
		for chunk := range slices.Chunk(ballots[member], maxBallots) {
			m.send(member, Message{Kind: kind, Ballots: chunk})
		}
	}
}

// onPoll names the votes that are not open here, and would not be after a restart.
func (m *Member) onPoll(from ring.Node, ballots []register.Ballot) {
	mayBeOpen := func(b register.Ballot) bool {
		v := m.votes[b]
		return v != nil && (!v.closed || holds(rulePollDurable))
	}
	closed := slices.DeleteFunc(ballots, mayBeOpen)
	if len(closed) > 0 {
		m.send(from, Message{Kind: MsgPolled, Ballots: closed})
	}
}

func (m *Member) onPolled(from ring.Node, ballots []register.Ballot) {
	for _, ballot := range ballots {
		if r := m.receipts[ballot]; r != nil {
			r.pending = slices.DeleteFunc(r.pending, func(member ring.Node) bool { return member == from })
		}
	}
}

// discard removes the receipts that this member has among ballots.
func (m *Member) discard(ballots ...register.Ballot) {
	for _, ballot := range ballots {
		if m.receipts[ballot] != nil {
			delete(m.receipts, ballot)
			m.env.Lock(nil)
			m.env.Unlock(Write{Ballot: ballot, Lazy: true}, nil)
		}
	}
}
