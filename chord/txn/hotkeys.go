package txn

import (
	"sync/atomic"
	"time"
)

// hotSlots is the size of the table of hot keys.
const hotSlots = 4096

// hotKeys remembers the keys on which this node's transactions have recently met a rival. It is only a hint:
// keys that share a slot are hot together, which costs a commit one round of calls.
type hotKeys struct {
	until [hotSlots]atomic.Int64
}

// slot returns the slot of a key. It uses FNV-1a, because a simulation needs the same slots in every run.
func (h *hotKeys) slot(key string) *atomic.Int64 {
	sum := uint32(2166136261)
	for i := range len(key) {
		sum = (sum ^ uint32(key[i])) * 16777619
	}
	return &h.until[sum%hotSlots]
}

// markHot makes a key hot for Config.Timeout.
func (c *Coordinator) markHot(r Registers, key string) {
	c.hot.slot(key).Store(int64(r.Now() + c.cfg.Timeout))
}

// isHot reports whether a key is hot.
func (c *Coordinator) isHot(r Registers, key string) bool {
	return r.Now() < time.Duration(c.hot.slot(key).Load())
}
