package feed

import (
	"maps"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Idle describes what a step has seen, and thus which events are a reason for another one.
type Idle struct {
	// Epoch is that of the step's configuration.
	Epoch uint64
	// Read holds the positions up to which the step has read the members' logs. It omits a log whose position is
	// held back more than a page before the end, because another step would only read the same page again.
	Read map[ring.Node]Position
	// Unread holds the cursor's positions at the other members, or zero for a member that is not admitted. While
	// such a member responds, a step should eventually read its log, because the cursor may come to need it.
	Unread map[ring.Node]Position
	// Retry, if not 0, is the time after which to repeat the step in any case.
	Retry time.Duration
}

// Position returns a member's position in Read or in Unread.
func (i *Idle) Position(m ring.Node) Position {
	if at, ok := i.Read[m]; ok {
		return at
	}
	return i.Unread[m]
}

// idle returns the Idle of a step that has succeeded.
func (s *step) idle() *Idle {
	idle := &Idle{Epoch: s.conf.Epoch, Read: map[ring.Node]Position{}, Unread: map[ring.Node]Position{}}
	for _, m := range s.members {
		p, placed := s.next.places[m]
		switch log := s.logs[m]; {
		case placed && log != nil && (log.ended || p.at == log.next):
			idle.Read[m] = log.next
		case p.state == counted:
			idle.Unread[m] = p.at
		default:
			idle.Unread[m] = Position{}
		}
	}
	switch {
	case s.busy:
		idle.Retry = minPause
	case s.unfinished || len(s.next.pending) > 0: // no entry announces a commit, or that a write was abandoned
		idle.Retry = s.settleTime()
	}
	return idle
}

// Skip returns a cursor whose positions have moved from those in idle to those in quiet; see Ring.Await. A
// position that an unsettled entry holds back stays where it is.
func (c *Cursor) Skip(idle *Idle, quiet map[ring.Node]Position) *Cursor {
	next := *c
	next.places = maps.Clone(c.places)
	for m, to := range quiet {
		if p, ok := next.places[m]; ok && p.at == idle.Position(m) && to.Number > p.at.Number {
			p.at = to
			next.places[m] = p
		}
	}
	return &next
}
