package blocking

import (
	"strings"
	"sync"
)

// maxNames is the number of names that one Indexes remembers.
const maxNames = 20_000

// maxShared is the highest index of a client that may raise the index that other clients get. It is far below
// maxSeen, so that no client can push the others to where their indexes stop growing.
const maxShared = maxSeen / 2

// Indexes remembers the latest state and index under each name, so that the index stays the
// same while the state does, and grows otherwise. The zero value is ready to use.
type Indexes struct {
	mu     sync.Mutex
	byName map[string]issued
}

type issued struct {
	state State
	// index is the highest index of the state.
	index uint64
}

// Latest returns the latest state under a name and its index, which is 0 if there is none.
func (x *Indexes) Latest(name string) (State, uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	last := x.byName[name]
	return last.state, last.index
}

// Identifies is like s.Matches, but rejects an index that is known to belong to another state.
func (x *Indexes) Identifies(name string, s State, index uint64) bool {
	if !s.Matches(index) {
		return false
	}
	last, lastIndex := x.Latest(name)
	return lastIndex != index || last.Hash == s.Hash
}

// Above returns an index for a state that exceeds seen, which is the client's last index or 0.
func (x *Indexes) Above(name string, now State, seen uint64) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if seen > maxSeen {
		seen = 0
	}
	last := x.byName[name]
	switch {
	case seen > maxShared:
		return now.lowestIndex(seen + 1)
	case last.state.Hash != now.Hash:
		last = issued{index: now.lowestIndex(max(now.Newest, last.index+1, seen+1))}
	case last.index <= seen:
		last = issued{index: now.lowestIndex(seen + 1)}
	}
	last.state = now
	x.store(name, last)
	return last.index
}

// Adopt records that a client has the index seen for the current state, perhaps from another agent. From then
// on, this agent issues no lower index.
func (x *Indexes) Adopt(name string, now State, seen uint64) {
	if seen > maxShared {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	last := x.byName[name]
	if last.state.Hash != now.Hash {
		last.index = now.lowestIndex(last.index + 1)
	}
	x.store(name, issued{now, max(last.index, seen)})
}

// Raise returns the highest index that it has been given for a name. It does not remember the index 1, which
// stands for no known change.
func (x *Indexes) Raise(name string, index uint64) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	last := x.byName[name].index
	if index > max(last, 1) {
		x.store(name, issued{index: index})
	}
	return max(index, last)
}

// store records an index, unless a read that began later has already recorded one.
func (x *Indexes) store(name string, now issued) {
	last, known := x.byName[name]
	if known && now.state.Read.Before(last.state.Read) {
		return
	}
	if !known && len(x.byName) >= maxNames {
		for other := range x.byName {
			delete(x.byName, other) // Any entry will do: a client that returns with its index is still served correctly.
			break
		}
	}
	if x.byName == nil {
		x.byName = map[string]issued{}
	}
	x.byName[strings.Clone(name)] = now // The name may be a small part of a large request.
}
