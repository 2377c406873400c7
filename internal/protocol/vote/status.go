package vote

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// This file holds the status of a vote that was not unanimous, and deletes it once nobody needs it.

// status is the content of a status register. It has what any member needs to delete it.
type status struct {
	committed bool
	epoch     uint64
	key       string // see Bundle.firstWritten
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

// appendStatus appends the encoding of s to dst: committed, epoch, key and members, each as in a message.
func appendStatus(dst []byte, s *status) []byte {
	return appendNodes(appendString(binary.AppendUvarint(appendBool(dst, s.committed), s.epoch), s.key), s.members)
}

var errNoStatus = errors.New("the status does not exist")

func statusOf(v *register.Value) (status, error) {
	if !v.Live {
		return status{}, errNoStatus
	}
	d := decoder{b: v.Data}
	s := status{committed: d.bool(), epoch: d.number(register.MaxTime), key: string(d.bytes()), members: d.members()}
	return s, d.end()
}

// maxCleanups limits the statuses whose members' replies are awaited. Sweep deletes the others.
const maxCleanups = MaxOpen

// cleanup waits until all members that may have voted have closed their votes, and then deletes the status.
type cleanup struct {
	ballot    register.Ballot
	vote      *vote // nil in a sweep
	committed bool
	pending   []ring.Node
	deadline  time.Duration
	done      func() // nil except in a sweep
}

func (c *cleanup) end() {
	if c.done != nil {
		c.done()
	}
}

func (m *Member) startCleanup(c *cleanup) {
	if m.cleanups[c.ballot] != nil || len(m.cleanups) >= maxCleanups {
		c.end()
		return
	}
	c.deadline = m.wakeAt(m.now() + 2*m.patience())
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

// expireCleanups gives up on members that have not replied in time.
func (m *Member) expireCleanups(now time.Duration) {
	for _, ballot := range slices.SortedFunc(maps.Keys(m.cleanups), register.Ballot.Compare) {
		if c := m.cleanups[ballot]; c.deadline > now {
			m.wakeAt(c.deadline)
		} else {
			delete(m.cleanups, ballot)
			c.end()
		}
	}
}

// Sweep tries to delete a status that was left behind, because a member did not reply or the one that wrote
// it has died. local is this node's value of key. Sweep calls done when it has succeeded or given up, which it
// does at once while a member of the vote is down.
func (m *Member) Sweep(key string, local *register.Value, done func()) {
	ballot, ok := parseStatusKey(key)
	s, err := statusOf(local)
	if !ok || err != nil || s.epoch > m.conf.Epoch || m.forced() || m.cleanups[ballot] != nil {
		done()
		return
	}
	if !keepsVotes(m.conf, s.members) {
		m.deleteStatus(&cleanup{ballot: ballot, done: done})
		return
	}
	if slices.ContainsFunc(s.members, func(member ring.Node) bool { return member != m.self && !m.usable(member) }) {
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
