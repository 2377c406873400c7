package gossip

import (
	"slices"
	"strings"
	"sync"
	"syscall"
)

// UnansweredSeeds returns the addresses of the seeds at which a node may run that this one does not know. The last attempt
// to join them has failed, but not because nothing listens there: it has timed out, or the keys differ.
func (g *Gossip) UnansweredSeeds() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var addrs []string
	for _, seed := range g.seeds {
		failed, tried := g.unanswered[seed]
		if !tried && seed != g.self.GossipAddr { // A round contacts only some of a long list.
			failed = []string{seed}
		}
		addrs = append(addrs, failed...)
	}
	for _, e := range g.table.nodes {
		if !e.State.gone() {
			addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == e.GossipAddr })
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// joinSeedAddrs joins all addresses of a seed at once, and records which of them are unanswered.
func (g *Gossip) joinSeedAddrs(seed string, addrs []string, record func(int, error)) {
	failures := make([]error, len(addrs))
	var calls sync.WaitGroup
	for i, addr := range addrs {
		calls.Go(func() {
			var joined int
			joined, failures[i] = g.joinSeed(addr)
			record(joined, failures[i])
		})
	}
	calls.Wait()
	var unanswered []string
	for i, err := range failures {
		if err != nil && !strings.Contains(err.Error(), syscall.ECONNREFUSED.Error()) { // memberlist keeps only the text
			unanswered = append(unanswered, addrs[i])
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.unanswered[seed] = unanswered
}
