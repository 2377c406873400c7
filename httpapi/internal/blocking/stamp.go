package blocking

import "time"

// In Consul, the index of a listing is usually its highest modify index, so some clients pass that instead of the header.
// It does not identify a state: a deletion or a late write leaves it unchanged. Such a client counts as having any state
// with that modify index. In case a change fell between two of its queries, it gets the listing once more when the state
// has lasted for settleTime.
//
// The modify index of an earlier state ends in the hash of the current one by chance, once in 4,096 times, so such a match
// proves no more.

// settleTime is longer than a client's usual pause between two queries.
const settleTime = 5 * time.Second

// OnDoubt sets the function that ends the client's wait early, if it may lack the current state after all.
func (c *Client) OnDoubt(endWait func()) { c.endWait = endWait }

// hasSeenByStamp reports whether the client's index is the highest modify index in a state.
func (c *Client) hasSeenByStamp(s State) bool {
	if c.name.Exact || c.index != s.highest {
		return false
	}
	c.doubtState(s)
	return true
}

// mayPassStamp reports whether an index that fits a state may be a modify index instead. The lowest index that agents issue
// for the state is exempt, so that a client can move between them without a further response.
func (c *Client) mayPassStamp(s State) bool {
	return c.name.Skips && c.index != s.roundUp(heldBack(s.Newest), prefixBits)
}

// doubtState ends the wait when a state that the client seems to have has lasted for settleTime. The last call decides.
func (c *Client) doubtState(s State) {
	if c.doubt != nil {
		c.doubt.Stop()
	}
	if left := settleTime - time.Since(c.prefixes.firstSeen(c.name, s)); left > 0 && c.endWait != nil {
		c.doubt = time.AfterFunc(left, c.endWait)
	}
}

// firstSeen returns when this agent first read a state that it has doubted.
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
