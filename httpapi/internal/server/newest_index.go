package server

import (
	"sync"
	"sync/atomic"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
)

// maxTokenIndexes is the number of tokens for which an agent remembers the newest index.
const maxTokenIndexes = 10_000

// newestIndexes tracks the newest index that was returned to callers. It serves as the index of a response
// that has none of its own, such as a missing session. A token that may not
// read every key has its own, because the agent-wide index would reveal when hidden keys change.
type newestIndexes struct {
	all atomic.Uint64

	mu      sync.Mutex
	byToken map[string]uint64
}

// raise records an index and returns the newest one that any caller has received, at least 1.
func (n *newestIndexes) raise(index uint64) uint64 { return max(raise(&n.all, index), 1) }

// raiseFor is like raise, but considers only the responses to one token.
func (n *newestIndexes) raiseFor(accessor string, index uint64) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	newest, known := n.byToken[accessor]
	if index > newest {
		if !known && (n.byToken == nil || len(n.byToken) >= maxTokenIndexes) {
			n.byToken = map[string]uint64{} // Clients start over when an index decreases.
		}
		n.byToken[accessor], newest = index, index
	}
	return max(newest, 1)
}

// observeIndex records an index that is returned to the caller. It returns the newest index that the caller
// is allowed to know.
func (c *caller) observeIndex(index uint64) uint64 {
	newest := c.h.newest.raise(index)
	if r := c.admitted.Load(); r != nil && !r.MayAll(acl.Read, acl.Key, "") {
		return c.h.newest.raiseFor(r.Accessor, index)
	}
	return newest
}

// raise stores index in n unless n holds a higher one, and returns what n holds.
func raise(n *atomic.Uint64, index uint64) uint64 {
	for {
		highest := n.Load()
		if index <= highest {
			return highest
		}
		if n.CompareAndSwap(highest, index) {
			return index
		}
	}
}
