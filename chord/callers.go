package chord

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// aloneAfter is how long nobody must have asked a member for keys until it says so.
const aloneAfter = 100 * time.Millisecond

// callers tells whether anybody reads or changes keys at this node, or at others that ask it:
// copying then leaves them most of the machine.
type callers struct {
	came atomic.Uint64

	mu    sync.Mutex
	known uint64 // of came
	since time.Time
}

// comes counts a question about a key. What members keep for themselves does not count.
func (c *callers) comes(key string) {
	if key != "" {
		c.lists(key)
	}
}

// lists counts a question about all keys under a prefix.
func (c *callers) lists(prefix string) {
	if !strings.HasPrefix(prefix, "\x00") {
		c.came.Add(1)
	}
}

// anew returns a function that reports whether anybody came since it was last called.
func (c *callers) anew() func() bool {
	var known uint64
	return func() bool {
		c.gone() // which else takes who came an hour ago for one who has just come
		came := c.came.Load()
		is := came != known
		known = came
		return is
	}
}

// gone reports whether nobody came for a while, as far as it was asked that.
func (c *callers) gone() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if came := c.came.Load(); came != c.known {
		c.known, c.since = came, time.Now()
		return false
	}
	return time.Since(c.since) > aloneAfter
}
