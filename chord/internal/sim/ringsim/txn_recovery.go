package ringsim

import (
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// startTxnRecovery has the node finish abandoned transactions until it crashes.
func (n *node) startTxnRecovery() {
	n.spawn(time.Hour, func(p *process) {
		s := txn.NewSweeper(n.coordinator())
		for {
			p.wait(n.sim.kernel.Between(200*time.Millisecond, time.Second), func(func()) {})
			r := txnEnv{fenceEnv{p}}
			r.end = n.sim.kernel.Now + sweepTimeout
			_ = s.SweepFound(r, n.unfinishedTxns(), sweepTimeout/2) // the next pass retries failures
			s.EndPass()
			held := n.intents()
			_ = r.Each(len(held), func(i int) error {
				_, _ = n.txns.Read(r, held[i]) // a read resolves an orphaned intent
				return nil
			})
		}
	})
}

const sweepTimeout = 2 * time.Second

// unfinishedTxns returns the unfinished transactions for whose status this node is the first running owner.
func (n *node) unfinishedTxns() (found []txn.Found) {
	for key, c := range n.disk.cells {
		if f, ok := txn.FoundAt(key, &c.Value); ok && n.isFirstOwner(key) {
			found = append(found, f)
		}
	}
	slices.SortFunc(found, func(a, b txn.Found) int { return strings.Compare(a.Key, b.Key) })
	return found
}

// intents returns the keys with an intent for which this node is the first running owner.
func (n *node) intents() (keys []string) {
	for key := range n.disk.cells {
		if n.disk.cells[key].Value.Intent != nil && n.isFirstOwner(key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// isFirstOwner reports whether the node is the first running owner of key.
func (n *node) isFirstOwner(key string) bool {
	g := n.placement.Group(key)
	for _, o := range g.Owners() {
		if to := n.sim.network.nodes[o]; to != nil && n.sees(to) {
			return to == n
		}
	}
	return false
}
