package blocking

import "time"

// A write that is later than holdBack, because a disk has stalled or a clock is wrong, can get a stamp that is not
// above a client's index. The client would skip it. An agent therefore checks, before it raises a client's index, that
// the client has every entry at or below its last one. If that is in doubt, the index falls, which makes clients start
// over. The check compares only stamps with stamps, and needs no clock.

// restartIndex is below every modify index, so that even a client that ignores the fall skips nothing next time.
const restartIndex = 1

// A Client is the sender of one blocking query on a prefix. It is not safe for concurrent use.
type Client struct {
	prefixes *Prefixes
	name     Name
	// index is the client's last index. has is the state that it got with that index, if known is set.
	index uint64
	has   State
	known bool
	// doubt, if not nil, will call endWait; see stamp.go.
	doubt   *time.Timer
	endWait func()
}

// Client returns the client that has sent an index.
func (p *Prefixes) Client(n Name, index uint64) *Client {
	c := &Client{prefixes: p, name: n, index: index}
	c.has, c.known = p.sent(n, index)
	return c
}

// HasSeen reports whether the client's index belongs to a state.
func (c *Client) HasSeen(s State) bool {
	if c.known {
		return c.has.Hash == s.Hash
	}
	if !c.fits(s) {
		return c.hasSeenByStamp(s)
	}
	if c.mayPassStamp(s) {
		c.doubtState(s)
	}
	if s.hasStamps() {
		c.has, c.known = s, true
	}
	return true
}

// fits reports whether some agent could have issued the client's index for a state.
func (c *Client) fits(s State) bool {
	if c.name.Exact {
		return c.index == s.Newest
	}
	return c.index >= heldBack(s.floor) && s.roundUp(c.index, prefixBits) == c.index
}

// SameIndex returns the index for a response with the state that the client has seen.
func (c *Client) SameIndex() uint64 {
	if c.known {
		c.prefixes.record(c.name, c.has, c.index) // The next change may fall between two of its queries.
	}
	return c.index
}

// NextIndex returns the index for a response with a state that the client has not seen. above is as for Issue.
func (c *Client) NextIndex(s State, above uint64) uint64 {
	index := c.prefixes.choose(c.name, s, above)
	if !c.name.Exact && index <= c.index && c.index < heldBack(s.Newest)+maxRaise {
		// The change has left no higher stamp, and the client's index comes from another agent.
		index = s.roundUp(c.index+1, prefixBits)
	}
	arrived := c.prefixes.record(c.name, s, index)
	if c.name.Skips && c.mayLack(s, arrived) {
		return restartIndex
	}
	return index
}

// mayLack reports whether s may have an entry that the client would skip, although it has not seen it.
func (c *Client) mayLack(s State, arrived arrivals) bool {
	oldest := c.has.oldestNewIn(s) // If the client's state is unknown, all entries count as new.
	if oldest == 0 || oldest > c.index {
		return false
	}
	return c.known || arrived.late(c.index)
}

// arrivals summarizes when the entries of a listing appeared at this agent, for clients whose state it does not know.
//
// A client that lacks an entry got its index for a state before the one in which this agent first saw that entry.
// That bounds the index. Most entries have a stamp above that bound, so no client that lacks them can skip them. The
// others are late, or this agent was not looking, and it cannot tell which.
type arrivals struct {
	last State
	// A client may skip one of the entries that were late most recently if its index is between from and to, and one
	// that was late before those if its index is at most earlier.
	from, to, earlier uint64
}

// observe records the entries that have appeared in s.
func (a *arrivals) observe(s State) {
	if s.Hash == a.last.Hash {
		return
	}
	oldest, bound := a.last.oldestNewIn(s), heldBack(s.Newest)+maxRaise
	if oldest != 0 && oldest <= bound {
		a.earlier = max(a.earlier, a.to)
		a.from, a.to = oldest, bound
	}
	a.last = s
}

// late reports whether a client with that index may lack an entry that it would skip.
func (a *arrivals) late(index uint64) bool {
	return index <= a.earlier || (a.from <= index && index <= a.to)
}
