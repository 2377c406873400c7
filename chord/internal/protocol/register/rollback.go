package register

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// In a joint configuration, the register that holds the ring's configuration decides how the ring change
// ends. Rolling back to Old must be possible without New. Otherwise, if a second member joined a ring of
// one and then died, every quorum would need the dead member forever.
//
// A majority of the owners in Old therefore decides the rollback alone. Every other quorum of the epoch
// also contains such a majority, so any two quorums intersect, and the register still chooses a single
// value. The next epoch consists of Old, in which that majority is a quorum. A value that is merely read in
// this way may not be chosen, because New did not have to agree; see SubmitByOld.

// SubmitByOld is like Submit, but the owners in Old decide the change alone. It is only for the
// configuration register: for the change that rolls back to Old, and for the identity change that checks
// whether a rollback may be tried. A value that it finds without writing it is known to be chosen only if
// SubmitByOld wrote that value. In a final configuration, SubmitByOld is the same as Submit.
func (s *Shard) SubmitByOld(now Now, token uint64, key string, c Change, timeout time.Duration) {
	if !s.begin(now) {
		return
	}
	s.submit(&op{token: token, key: key, change: c, byOld: true}, timeout)
	s.drain()
}

// queueName returns the name of an operation's queue. Operations that Old decides alone have a separate
// queue, so they never share a round with others.
func (o *op) queueName() string {
	if o.byOld {
		return o.key + "\x00by old"
	}
	return o.key
}

// owners returns the owners that decide the operations in a queue.
func (s *Shard) owners(q *queue) ring.Group {
	g := s.placement.Group(q.key)
	if q.byOld {
		return g.Old()
	}
	return g
}
