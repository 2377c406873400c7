package vote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the status of a vote that was not unanimous, and deletes it once nobody needs it.

// status is the content of a status register. It has what any member needs to delete it.
type status struct {
	committed bool
	epoch     uint64
	key       string // see vote.anchor
	layout    uint64 // 0 without a scope
	members   []ring.Node
}

const statusKeyFormat = register.VotePrefix + "%014x-%016x"

func statusKey(ballot register.Ballot) string {
	return fmt.Sprintf(statusKeyFormat, ballot.Time, uint64(ballot.Node))
}

// parseStatusKey is the inverse of statusKey.
func parseStatusKey(key string) (ballot register.Ballot, ok bool) {
	var node uint64
	_, err := fmt.Sscanf(strings.TrimPrefix(key, register.VotePrefix), "%x-%x", &ballot.Time, &node)
	ballot.Node = ring.Node(node)
	return ballot, err == nil && ballot.Time <= register.MaxTime && statusKey(ballot) == key
}

// appendStatus appends the encoding of s to dst: committed, epoch, key, layout and members, as in a message.
func appendStatus(dst []byte, s *status) []byte {
	return appendNodes(appendLayout(appendString(binary.AppendUvarint(appendBool(dst, s.committed), s.epoch), s.key), s.layout), s.members)
}

var errNoStatus = errors.New("the status does not exist")

func statusOf(v *register.Value) (status, error) {
	if !v.Live {
		return status{}, errNoStatus
	}
	d := decoder{b: v.Data}
	s := status{committed: d.bool(), epoch: d.number(register.MaxTime), key: string(d.bytes()), layout: d.layout()}
	s.members = d.members(s.layout)
	return s, d.end()
}

// StatusKey returns the key of a vote's status.
func StatusKey(ballot register.Ballot) string { return statusKey(ballot) }

// Outcome returns what a status register says. ok is false if it holds no valid status.
func Outcome(v *register.Value) (committed, ok bool) {
	s, err := statusOf(v)
	return s.committed, err == nil
}

const (
	// maxCleanups limits the statuses whose members' replies are awaited. Sweep deletes the others. One slow
	// member can owe a reply for each of its MaxOpen votes, which must leave room for the votes that it refuses.
	maxCleanups = 2 * MaxOpen
	// cleanupLife is how long a cleanup is kept after the members were last asked. A reply may have been lost,
	// and another member may have deleted the status.
	cleanupLife = 15 * time.Second
)

// cleanup waits until all members that may have voted have closed their votes, and then deletes the status.
type cleanup struct {
	ballot    register.Ballot
	vote      *vote // nil in a sweep
	committed bool
	pending   []ring.Node
	asked     time.Duration // when the members were last asked
	deadline  time.Duration // see expireCleanups
	// overdue is set once the replies are late. They still count, but a sweep may ask again.
	overdue bool
	done    func() // nil except in a sweep
}

// end releases the caller of Sweep, if it is still waiting.
func (c *cleanup) end() {
	if done := c.done; done != nil {
		c.done = nil
		done()
	}
}

// startCleanup starts to wait for replies. If c replaces an overdue cleanup, it inherits the replies so far.
func (m *Member) startCleanup(c *cleanup) {
	switch earlier := m.cleanups[c.ballot]; {
	case earlier != nil && earlier.overdue:
		c.pending = earlier.pending
	case earlier != nil, len(m.cleanups) >= maxCleanups:
		c.end()
		return
	}
	c.asked = m.now()
	c.deadline = m.wakeAt(c.asked + 2*m.patience())
	m.cleanups[c.ballot] = c
}

func (m *Member) onClosed(from ring.Node, ballot register.Ballot) {
	c := m.cleanups[ballot]
	if c == nil {
		return
	}
	c.pending = slices.DeleteFunc(c.pending, func(member ring.Node) bool { return member == from })
	if len(c.pending) == 0 || len(c.pending) == 1 && !holds(ruleKeepStatus) {
		delete(m.cleanups, ballot)
		m.deleteStatus(c)
	}
}

// deleteStatus ends a cleanup. If the change fails, a later sweep repeats it.
func (m *Member) deleteStatus(c *cleanup) {
	m.env.Submit(statusKey(c.ballot), register.Change{Kind: register.Delete}, func(register.Result) { c.end() })
}

// expireCleanups releases the bundles and the callers of cleanups whose replies are late. A reply follows a
// sync, which may take any time, so the cleanup itself remains while the members that owe one are up.
func (m *Member) expireCleanups(now time.Duration) {
	var due []*cleanup
	for _, c := range m.cleanups {
		if c.deadline > now {
			m.wakeAt(c.deadline)
		} else {
			due = append(due, c)
		}
	}
	slices.SortFunc(due, func(a, b *cleanup) int { return a.ballot.Compare(b.ballot) })
	for _, c := range due {
		if now-c.asked >= cleanupLife || m.anyDown(c.pending) {
			delete(m.cleanups, c.ballot)
		} else { // the deadline is rounded, so that overdue cleanups share a tick
			c.overdue, c.vote, c.deadline = true, nil, m.wakeAt(now.Truncate(maxPatience)+maxPatience)
		}
		c.end()
	}
}

// anyDown reports whether any of the members, other than this one, is believed not to respond.
func (m *Member) anyDown(members []ring.Node) bool {
	return slices.ContainsFunc(members, func(member ring.Node) bool { return member != m.self && !m.usable(member) })
}

// Sweep tries to delete a status that was left behind, because a member did not reply or the one that wrote
// it has died. local is this node's value of key. Sweep calls done when it has succeeded or the replies are
// late, and at once while a member of the vote is down.
func (m *Member) Sweep(key string, local *register.Value, done func()) {
	ballot, ok := parseStatusKey(key)
	s, err := statusOf(local)
	if c := m.cleanups[ballot]; !ok || err != nil || s.epoch > m.conf.Epoch || m.forced() || c != nil && !c.overdue {
		done()
		return
	}
	if !m.keepsVotes(s.layout, s.members) {
		m.deleteStatus(&cleanup{ballot: ballot, done: done})
		return
	}
	if m.anyDown(s.members) {
		done()
		return
	}
	m.env.Read(key, func(res register.Result) {
		s, err := statusOf(&res.Value)
		epoch := m.env.Lock([]string{key})[0].Epoch()
		m.env.Unlock(Write{}, nil)
		if res.Outcome != register.Done || err != nil || epoch != m.conf.Epoch {
			done()
			return
		}
		m.startCleanup(&cleanup{ballot: ballot, committed: s.committed, pending: slices.Clone(s.members), done: done})
		for _, member := range s.members {
			m.send(member, Message{Kind: MsgClose, Ballot: ballot, Committed: s.committed, Key: s.key})
		}
	})
}
