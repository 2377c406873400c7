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

// joinSeedAddrs joins all addresses of a seed at once, and returns those that are unanswered.
func (g *Gossip) joinSeedAddrs(addrs []string, record func(int, error)) (unanswered []string) {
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
	for i, err := range failures {
		if err != nil && !strings.Contains(err.Error(), syscall.ECONNREFUSED.Error()) { // memberlist keeps only the text
			unanswered = append(unanswered, addrs[i])
		}
	}
	return unanswered
}

// recordUnanswered stores the result of joining a seed. If its name has not resolved, the previous result still stands.
func (g *Gossip) recordUnanswered(seed string, addrs []string, resolved bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, tried := g.unanswered[seed]; resolved || !tried {
		g.unanswered[seed] = addrs
	}
}
