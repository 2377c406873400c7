package blocking

import "time"

// In Consul, the index of a listing is usually its highest modify index, so some clients pass that instead of the header.
// It does not identify a state: a deletion or a late write leaves it unchanged. Such a client counts as having any state
// with that modify index. In case a change fell between two of its queries, it gets the listing once more when the state
// has lasted for settleTime.

// settleTime is longer than a client's usual pause between two queries.
const settleTime = 5 * time.Second

// OnDoubt sets the function that ends the client's wait early, if it may lack the current state after all.
func (c *Client) OnDoubt(endWait func()) { c.endWait = endWait }

// hasSeenByStamp reports whether the client's index is the highest modify index in a state. Of several calls, the last
// that returns true decides whether the wait ends early.
func (c *Client) hasSeenByStamp(s State) bool {
	if c.name.Exact || c.index != s.highest {
		return false
	}
	if c.doubt != nil {
		c.doubt.Stop()
	}
	if left := settleTime - time.Since(c.prefixes.firstSeen(c.name, s)); left > 0 && c.endWait != nil {
		c.doubt = time.AfterFunc(left, c.endWait)
	}
	return true
}

// firstSeen returns when this agent first read a state that hasSeenByStamp has matched.
func (p *Prefixes) firstSeen(n Name, s State) time.Time {
	x := &p.stamped
	x.mu.Lock()
	defer x.mu.Unlock()
	if first := x.byName[n.Of].state; first.Hash == s.Hash {
		return first.Read
	}
	s.dropStamps()
	x.store(n.Of, issued{state: s})
	return s.Read
}
