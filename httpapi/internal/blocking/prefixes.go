package blocking

import (
	"strings"
	"sync"
)

// Clients may skip the entries whose ModifyIndex does not exceed their last index, so the index of a listing must stay
// below the stamp of every write that the listing lacks. In a ring, a write can take effect after one with a higher
// stamp, and no member knows which writes the others have in flight. The index is therefore the stamp of the newest
// change minus holdBack. That needs no waiting, and every agent computes it alike. client.go handles the writes
// that are later still.
//
// For the same reason, and because tombstones are collected, the newest change does not identify a state. So the index
// is rounded up, by less than a millisecond, until its low bits are those of the state's hash. A higher index that
// ends in the same hash fits too.

const (
	// prefixBits span one millisecond of the ring's timestamps.
	prefixBits = 12
	second     = 1000 << prefixBits
	// maxLateness is how long after its stamp a write takes effect in a healthy ring. At the longest supported
	// distance, a transaction with intents needs 1.2 s for four round trips. The rest is for syncs and clock skew.
	maxLateness = 2 * second
	// maxRaise is how far an index may rise without a newer stamp, in order to exceed the one before it. Each state takes
	// half a millisecond on average.
	maxRaise = second / 4
	// holdBack is no longer than those two require, because a client that skips entries handles each one again with
	// every change during that time.
	holdBack = maxLateness + maxRaise

	// An agent remembers two generations of responses. One is full at maxResponses, or once its states have
	// maxResponseStamps stamps.
	maxResponses      = 4096
	maxResponseStamps = 1 << 20
)

// heldBack returns the lowest index for a listing whose newest change has the given stamp.
func heldBack(stamp uint64) uint64 {
	if stamp < 2*holdBack {
		return stamp // It is no timestamp.
	}
	return stamp - holdBack
}

// A Name identifies the listings that share an index.
type Name struct {
	Of string
	// Exact is set if every change raises State.Newest, so that the index is that number.
	Exact bool
	// Skips is set if clients may skip entries by their modify indexes, and those can be out of order.
	Skips bool
}

// Prefixes issues the indexes of listings. The zero value is ready to use.
type Prefixes struct {
	latest Indexes
	// stamped holds the first read of each state that a client only seemed to have.
	stamped Indexes

	mu            sync.Mutex
	recent, older generation
}

// A generation holds what an agent remembers of some responses.
type generation struct {
	sent     map[response]State
	arrivals map[Name]arrivals
	// stamps counts the stamps of the states in sent.
	stamps int
}

type response struct {
	name  Name
	index uint64
}

// Latest returns the latest state under a name and its index, which is 0 if there is none.
func (p *Prefixes) Latest(n Name) (State, uint64) { return p.latest.Latest(n.Of) }

// sent returns the state that a client with that index is known to have.
func (p *Prefixes) sent(n Name, index uint64) (State, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, ok := p.recent.sent[response{n, index}]
	if !ok {
		s, ok = p.older.sent[response{n, index}]
	}
	return s, ok
}

// record remembers that an index belongs to a state. It returns the arrivals up to that state.
func (p *Prefixes) record(n Name, s State, index uint64) arrivals {
	p.mu.Lock()
	defer p.mu.Unlock()
	a, ok := p.recent.arrivals[n]
	if !ok {
		a = p.older.arrivals[n]
	}
	same, repeated := p.recent.sent[response{n, index}]
	full := len(p.recent.sent) >= maxResponses || p.recent.stamps >= maxResponseStamps
	switch {
	case repeated && same.Hash == s.Hash && same.hasStamps():
		s.stamps, s.dropped = same.stamps, false // All clients of a response share one copy.
	case full || p.recent.sent == nil:
		p.older = p.recent
		p.recent = generation{sent: map[response]State{}, arrivals: map[Name]arrivals{}}
	}
	n.Of = strings.Clone(n.Of) // The name may be a small part of a large request.
	p.recent.stamps += len(s.stamps) - len(p.recent.sent[response{n, index}].stamps)
	p.recent.sent[response{n, index}] = s
	if n.Skips {
		a.observe(s)
		p.recent.arrivals[n] = a
	}
	return a
}

// Issue returns the index of a state. It exceeds above, and the indexes of the states that this agent has read
// earlier.
func (p *Prefixes) Issue(n Name, s State, above uint64) uint64 {
	index := p.choose(n, s, above)
	p.record(n, s, index)
	return index
}

// choose is like Issue, but does not record a response.
func (p *Prefixes) choose(n Name, s State, above uint64) uint64 {
	x := &p.latest
	x.mu.Lock()
	defer x.mu.Unlock()
	last, index := x.byName[n.Of], s.Newest
	if !n.Exact {
		index = max(heldBack(s.Newest), above+1)
	}
	switch {
	case last.state.Hash == s.Hash:
		index = max(index, last.index)
	case !s.Read.Before(last.state.Read) && (!n.Exact || s.Newest == last.state.Newest):
		index = max(index, last.index+1)
	}
	if !n.Exact {
		index = s.roundUp(index, prefixBits)
	}
	s.dropStamps()
	x.store(n.Of, issued{s, index})
	return index
}
