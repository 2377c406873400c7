package chord

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/register"
)

// marksApart is the least time between two renewals of all marks.
const marksApart = 250 * time.Millisecond

// shareMarks has all shards renew their marks if one of these writes does so. They then share a sync.
// Else, with a few changes a second, each finds the mark of its shard run out, and waits for a sync
// at its caller's node, at its proposer and at the owners before the one that stores it.
func (n *Node) shareMarks(writes []register.Write) {
	if !slices.ContainsFunc(writes, func(w register.Write) bool { return w.Mark != nil }) {
		return
	}
	st, now, due := n.ring.Load(), int64(n.mono()), n.marksDue.Load()
	if st == nil || now < due || !n.marksDue.CompareAndSwap(due, now+int64(marksApart)) {
		return
	}
	for _, d := range st.drivers {
		d.input(d.shard.RenewMark)
	}
}
