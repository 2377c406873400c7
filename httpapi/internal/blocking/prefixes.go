package blocking

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The index of a listing is that of its newest change, because clients skip the entries whose ModifyIndex does not
// exceed their last index. A client's index never enters it.
//
// In a ring, the newest change does not identify a state: a write can take effect after one with a higher stamp,
// and tombstones are collected. So the index is rounded up, by less than a millisecond, until its low bits are
// those of the state's hash. Version 0.3.0 used more bits of the same hash. Its indexes therefore fit here, and a
// client that alternates between the versions does not spin.

const (
	// prefixBits span one millisecond of the ring's timestamps.
	prefixBits = 12
	// maxResponses is how many responses an agent remembers at least. It remembers twice as many at most.
	maxResponses = 4096
)

// A Name identifies the listings that share an index.
type Name struct {
	Of string
	// Exact is set if every change raises State.Newest, so that the index needs no hash.
	Exact bool
}

func (n Name) bits() int {
	if n.Exact {
		return 0
	}
	return prefixBits
}

// Prefixes issues the indexes of listings. The zero value is ready to use.
type Prefixes struct {
	latest Indexes

	mu sync.Mutex
	// recent and older hold the state behind each of the last responses.
	recent, older map[response]State
}

type response struct {
	name  string
	index uint64
}

// Latest returns the latest state under a name and its index, which is 0 if there is none.
func (p *Prefixes) Latest(n Name) (State, uint64) { return p.latest.Latest(n.Of) }

// Sent returns the state that this agent has recently sent with an index.
func (p *Prefixes) Sent(n Name, index uint64) (State, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s, ok := p.recent[response{n.Of, index}]
	if !ok {
		s, ok = p.older[response{n.Of, index}]
	}
	return s, ok
}

func (p *Prefixes) record(n Name, s State, index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.recent == nil || len(p.recent) >= maxResponses {
		p.recent, p.older = map[response]State{}, p.recent
	}
	if len(s.stamps) == 0 && p.recent[response{n.Of, index}].Hash == s.Hash {
		return // A listing of names must not replace what is known of the entries.
	}
	p.recent[response{strings.Clone(n.Of), index}] = s
}

// Identifies reports whether a client with that index has seen the state.
func (p *Prefixes) Identifies(n Name, s State, index uint64) bool {
	if sent, ok := p.Sent(n, index); ok {
		return sent.Hash == s.Hash && index >= sent.Newest
	}
	if n.Exact {
		return index == s.Newest
	}
	return index >= s.floor && s.roundUp(index, prefixBits) == index
}

// Issue returns the index of a state. It exceeds above, and the indexes of the states that this agent has read
// earlier. If the index is new, ahead is by how much it exceeds the newest change, as a time of the ring.
func (p *Prefixes) Issue(n Name, s State, above uint64) (index uint64, ahead time.Duration) {
	x := &p.latest
	x.mu.Lock()
	defer x.mu.Unlock()
	last, floor := x.byName[n.Of], s.Newest
	if !n.Exact {
		floor = max(floor, above+1)
	}
	switch {
	case last.state.Hash == s.Hash:
		floor = max(floor, last.index)
	case !s.Read.Before(last.state.Read) && (!n.Exact || s.Newest == last.state.Newest):
		floor = max(floor, last.index+1)
	}
	if index = s.roundUp(floor, n.bits()); index != last.index {
		ahead = time.Duration(min(index-s.Newest, 1<<32)) * time.Millisecond >> prefixBits
	}
	p.record(n, s, index)
	s.stamps = nil
	x.store(n.Of, issued{s, index})
	return index, ahead
}

// IssueUpTo returns an index for a state whose changes after settled may still be joined by earlier ones. It
// identifies no state, so the client gets another response, and looks at those entries again. ok is false if
// there are no such changes.
func (p *Prefixes) IssueUpTo(n Name, s State, settled uint64) (index uint64, ok bool) {
	if index = s.roundUp(settled, n.bits()); index >= s.Newest {
		return 0, false
	}
	p.record(n, s, index)
	return index, true
}

// Skipped returns the lowest modify index of the entries that a client would skip although it has not seen them, or
// 0. The client got s with the given index, and is about to get items.
func (s State) Skipped(index uint64, items []backend.ListItem) (lowest uint64) {
	for i := range items {
		stamp := ModifyIndex(&items[i])
		if stamp > index || stamp <= s.forgotten || lowest != 0 && stamp > lowest {
			continue
		}
		if _, seen := slices.BinarySearch(s.stamps, stamp); !seen {
			lowest = stamp
		}
	}
	return lowest
}
