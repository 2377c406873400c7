package store

import (
	"slices"
	"strings"
	"sync"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// Limits on the recent changes that are kept in memory.
const (
	MaxChanges      = 16384
	MaxChangesBytes = 4 << 20 // total size of the keys
)

// bootBits is the number of low bits of the counter that count changes within one boot. The high bits hold
// the boot, so counters of different boots never collide and one from an earlier boot is recognizable.
const bootBits = 40

// change describes the write or the removal of one cell.
type change struct {
	key    string
	ballot register.Ballot
	txn    register.TxnID
	drop   bool // the cell was removed; ballot and txn are zero
}

func changeOf(w *register.Write) change {
	if w.Drop {
		return change{key: w.Key, drop: true}
	}
	c := change{key: w.Key, ballot: w.Cell.Accepted}
	if intent := w.Cell.Value.Intent; intent != nil {
		c.txn = intent.Txn
	}
	return c
}

// recentChanges is a ring buffer of the changes that most recently became durable.
type recentChanges struct {
	mu       sync.Mutex
	buffer   []change // grows up to MaxChanges; see at
	oldest   uint64   // the oldest change still in the buffer
	counter  uint64   // the latest change; oldest-1 if the buffer is empty
	bytes    int
	advanced chan struct{} // closed when the counter advances; nil if there are no waiters
}

func (c *recentChanges) init(boot uint64) {
	c.counter = boot << bootBits
	c.oldest = c.counter + 1
}

// at returns the slot of change n. The first change of a boot is in slot 0.
func (c *recentChanges) at(n uint64) *change { return &c.buffer[(n-1)%MaxChanges] }

// covers reports whether the buffer holds every change after the counter since.
func (c *recentChanges) covers(since uint64) bool { return c.oldest-1 <= since && since <= c.counter }

func (c *recentChanges) current() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counter
}

// add records the cell writes of a durable batch for which include returns true.
func (c *recentChanges) add(batch []request, include func(w *register.Write) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	moved := false
	for i := range batch {
		for j := range batch[i].writes {
			if w := &batch[i].writes[j]; w.Mark == nil && include(w) {
				c.push(changeOf(w))
				moved = true
			}
		}
	}
	if moved && c.advanced != nil {
		close(c.advanced)
		c.advanced = nil
	}
}

func (c *recentChanges) push(next change) {
	for c.counter-c.oldest+1 == MaxChanges || c.bytes+len(next.key) > MaxChangesBytes && c.oldest <= c.counter {
		old := c.at(c.oldest)
		c.bytes -= len(old.key)
		*old = change{}
		c.oldest++
	}
	if len(c.buffer) < MaxChanges {
		c.buffer = append(c.buffer, change{})
	}
	c.counter++
	*c.at(c.counter) = next
	c.bytes += len(next.key)
}

// Counter returns the current change counter, which is the Number of LogEnd. See Changes.
func (s *Store) Counter() uint64 { return s.changes.current() }

// Changed returns a channel that is closed once a cell becomes durable after this
// call.
func (s *Store) Changed() <-chan struct{} { return s.changes.next() }

func (c *recentChanges) next() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.advanced == nil {
		c.advanced = make(chan struct{})
	}
	return c.advanced
}

// Changes returns the keys whose cells became durable or were removed after the counter since, and the
// current counter. It returns only keys that have the prefix and sort above after, in order and without
// duplicates. Like Scan, it omits internal keys. A key is reported no later than its write is acknowledged.
//
// Changes reads only the tail of the log, which is in memory. ok is false if since is from an earlier boot or
// too old for that (see MaxChanges and MaxChangesBytes). ReadLog reaches further back.
func (s *Store) Changes(prefix, after string, since uint64) (keys []string, counter uint64, ok bool) {
	return s.changes.since(since, func(key string) bool {
		internal := prefix == "" && (key == "" || key[0] == 0)
		return strings.HasPrefix(key, prefix) && key > after && !internal
	})
}

// since returns the matching keys that changed after a counter, and the current counter.
func (c *recentChanges) since(since uint64, match func(key string) bool) (keys []string, counter uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.covers(since) {
		return nil, c.counter, false
	}
	for n := since + 1; n <= c.counter; n++ {
		if key := c.at(n).key; match(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return slices.Compact(keys), c.counter, true
}
