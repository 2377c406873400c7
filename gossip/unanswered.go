package gossip

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// An UnansweredSeed is an address of a seed at which a node may run that this one does not know. The last attempt to join it
// has failed, but not because nothing listens there.
type UnansweredSeed struct {
	Addr string
	// KeysDiffer means that a node does run there, with another key.
	KeysDiffer bool
}

// UnansweredSeeds returns all such addresses, in order.
func (g *Gossip) UnansweredSeeds() []UnansweredSeed {
	g.mu.Lock()
	defer g.mu.Unlock()
	var all []UnansweredSeed
	for _, seed := range g.seeds {
		failed, tried := g.unanswered[seed]
		if !tried && seed != g.self.GossipAddr { // A round contacts only some of a long list.
			failed = []UnansweredSeed{{Addr: seed}}
		}
		all = append(all, failed...)
	}
	for _, e := range g.table.nodes {
		if !e.State.gone() {
			all = slices.DeleteFunc(all, func(s UnansweredSeed) bool { return s.Addr == e.GossipAddr })
		}
	}
	slices.SortStableFunc(all, func(a, b UnansweredSeed) int { return strings.Compare(a.Addr, b.Addr) })
	return slices.CompactFunc(all, func(a, b UnansweredSeed) bool { return a.Addr == b.Addr })
}

// joinSeedAddrs joins all addresses of a seed at once, and returns those that are unanswered.
func (g *Gossip) joinSeedAddrs(addrs []string, record func(int, error)) (unanswered []UnansweredSeed) {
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
			unanswered = append(unanswered, UnansweredSeed{Addr: addrs[i], KeysDiffer: errors.Is(explain(err), errKeysDiffer)})
		}
	}
	return unanswered
}

// recordUnanswered stores the result of joining a seed. If its name has not resolved, the previous result still stands.
func (g *Gossip) recordUnanswered(seed string, addrs []UnansweredSeed, resolved bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, tried := g.unanswered[seed]; resolved || !tried {
		g.unanswered[seed] = addrs
	}
}
