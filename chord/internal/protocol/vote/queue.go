package vote

import (
	"cmp"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// This file holds the requests that wait for open votes, in one queue in the order of their arrival.

// maxWaiting limits the requests that wait for this member's votes or for the end of a suspension.
const maxWaiting = MaxOpen

// want is what the waiting requests need of a key.
type want struct {
	write    bool
	deadline time.Duration // the latest of theirs
}

// mustWait reports whether an open vote is in the way of a request, or an earlier request that waits for one. Without
// the latter, a request could starve because its keys are never free at once.
func (m *Member) mustWait(r *Request, shards []*register.Shard) bool {
	for i, s := range shards {
		c := &r.claims[i]
		if w, ok := m.wanted[c.Key]; ok && (w.write || c.Value != nil) {
			if r.deadline != 0 {
				r.deadline = max(r.deadline, w.deadline)
			}
			return true
		}
		if s.HeldAgainst(c) {
			return true
		}
	}
	return false
}

// wait queues a request until a vote on its keys closes, or a suspension ends. Votes of other coordinators may hold
// a key forever, so the wait is bounded unless the queue advances.
func (m *Member) wait(r *Request) {
	if len(m.waiting) >= maxWaiting {
		r.end(register.NoQuorum, nil)
		return
	}
	if r.deadline == 0 {
		r.deadline = m.now() + m.patience()
	}
	m.wakeAt(r.deadline)
	m.waiting = append(m.waiting, r)
	for i := range r.claims {
		c := &r.claims[i]
		w := m.wanted[c.Key]
		m.wanted[c.Key] = want{w.write || c.Value != nil, max(w.deadline, r.deadline)}
	}
}

// isWanted reports whether a waiting request uses key.
func (m *Member) isWanted(key string) bool {
	_, ok := m.wanted[key]
	return ok
}

// wake starts the waiting requests again, oldest first.
func (m *Member) wake() {
	queue := m.waiting
	m.waiting = nil
	clear(m.wanted)
	slices.SortFunc(queue, func(a, b *Request) int { return cmp.Compare(a.number, b.number) })
	m.start(slices.Clone(queue))
	m.renewDeadlines(queue)
}

// renewDeadlines gives more time to the requests that wait for one of those that has just been sent. Nobody is starving
// then, and intents would be slower than the rest of the queue.
func (m *Member) renewDeadlines(woken []*Request) {
	if len(m.waiting) == 0 {
		return
	}
	advanced := map[string]bool{}
	for _, r := range woken {
		for i := 0; r.sent && i < len(r.keys); i++ {
			advanced[r.keys[i]] = true
		}
	}
	deadline := m.now() + m.patience()
	for _, r := range m.waiting {
		if slices.ContainsFunc(r.keys, func(key string) bool { return advanced[key] }) {
			r.deadline = deadline
		}
	}
}

// expireRequests ends the requests that have waited for too long.
func (m *Member) expireRequests(now time.Duration) {
	ended := false
	for _, r := range m.waiting {
		if r.deadline <= now {
			r.end(register.Held, nil)
		} else {
			m.wakeAt(r.deadline)
		}
		ended = ended || r.ended
	}
	if ended {
		m.wake()
	}
}

// meetsRival reports whether a vote of another coordinator is in the way of a request.
func (m *Member) meetsRival(r *Request) bool {
	for _, v := range m.votes {
		if !v.closed && v.ballot.Node != m.self && slices.ContainsFunc(v.Claims, r.conflictsWith) {
			return true
		}
	}
	return false
}

// conflictsWith reports whether r uses the key of a claim, and one of the two writes it.
func (r *Request) conflictsWith(c register.Claim) bool {
	i := slices.Index(r.keys, c.Key)
	return i >= 0 && (c.Value != nil || r.claims[i].Value != nil)
}
