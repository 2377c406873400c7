package txn

import (
	"sync"
	"time"
)

// hotSlots is the size of the table of hot keys.
const hotSlots = 4096

// hotKeys remembers the keys on which this node's transactions have recently met a rival. It is only a hint:
// keys that share a slot are hot together, which costs a commit one round of calls.
type hotKeys struct {
	mu    sync.Mutex
	until [hotSlots]time.Duration
}

// slot returns the slot of a key. It uses FNV-1a, because a simulation needs the same slots in every run.
func (h *hotKeys) slot(key string) *time.Duration {
	sum := uint32(2166136261)
	for i := range len(key) {
		sum = (sum ^ uint32(key[i])) * 16777619
	}
	return &h.until[sum%hotSlots]
}

// markHot makes a key hot for Config.Timeout.
func (c *Coordinator) markHot(r Registers, key string) {
	until := r.Now() + c.cfg.Timeout
	c.hot.mu.Lock()
	defer c.hot.mu.Unlock()
	*c.hot.slot(key) = until
}

// isHot reports whether a key is hot.
func (c *Coordinator) isHot(r Registers, key string) bool {
	now := r.Now()
	c.hot.mu.Lock()
	defer c.hot.mu.Unlock()
	return now < *c.hot.slot(key)
}
