package gossip

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// maxJoins bounds the nodes contacted in one round.
	maxJoins = 4
	// maxJoinsAlone replaces maxJoins for a node that knows no other live node.
	maxJoinsAlone = 8
	// joinTime is a generous estimate of how long a join takes.
	joinTime = time.Second
	// returningInterval bounds the interval between rounds while the node is returning or has no ring, and cannot
	// serve. The name of its seeds may resolve only a moment after it has started.
	returningInterval = 2 * time.Second
)

// rejoinLoop periodically contacts missing seeds and members, starting immediately. memberlist never does
// this: once both sides of a partition have declared each other dead and stopped gossiping about it, they
// stay apart forever.
func (g *Gossip) rejoinLoop() {
	var first sync.Once
	t := time.NewTimer(0)
	defer t.Stop()
	for {
		select {
		case <-t.C:
		case <-g.rejoinNow:
		case <-g.ctx.Done():
			return
		}
		g.mu.Lock()
		addrs, alone := g.rejoinTargets()
		missing := g.invitees(addrs)
		g.mu.Unlock()
		g.resolveSeeds(lookupIP)
		for _, n := range missing {
			g.invite(n)
		}
		var err error
		if len(addrs) > 0 {
			_, err = g.joinAll(addrs, g.seeds)
			switch {
			case g.ctx.Err() != nil:
				return
			case err != nil && alone && g.limits.allow("alone", time.Now()):
				g.log.Warn("could not reach any other node; retrying", "called", addrs, "error", explain(err))
			case err != nil:
				g.log.Trace("could not reach a missing node", "called", addrs, "error", err)
			}
		}
		g.keysDiffer.Store(alone && err != nil && errors.Is(explain(err), errKeysDiffer))
		first.Do(func() { close(g.seedsTried) })
		interval := g.interval
		if self := g.Self(); self.Returning || self.RingID == "" {
			interval = min(interval, returningInterval)
		}
		// Add jitter, so that two sides that lost each other at the same moment do not reconnect at the
		// same moment.
		t.Reset(interval/2 + rand.N(interval))
	}
}

// wakeRejoin starts the next round of rejoinLoop early. It does not block.
func (g *Gossip) wakeRejoin() {
	select {
	case g.rejoinNow <- struct{}{}:
	default:
	}
}

// joinAll joins the nodes at the given host:port addresses, and returns how many admitted this node. The
// error is nil if any did. Only those that are among seeds can lead the node into a ring.
//
// memberlist would contact them one after another, so that each unreachable one would delay the rest by
// the TCP timeout. The same goes for the addresses of one host name.
func (g *Gossip) joinAll(hostPorts, seeds []string) (int, error) {
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex
		joined int
		errs   []error
	)
	record := func(n int, err error) {
		mu.Lock()
		defer mu.Unlock()
		if list, ok := err.(interface{ WrappedErrors() []error }); ok { // memberlist's, which prints a heading and bullets
			err = errors.Join(list.WrappedErrors()...)
		}
		joined, errs = joined+n, append(errs, err)
	}
	own := g.Self().GossipAddr // A name may resolve to this node too, whose answer would hide the failures of all others.
	for _, hostPort := range hostPorts {
		wg.Go(func() {
			addrs, err := g.lookUp(hostPort)
			record(0, err)
			addrs = slices.DeleteFunc(addrs, func(addr string) bool { return addr == own })
			g.mu.Lock()
			for _, addr := range addrs {
				g.warnLoopback(addr)
			}
			g.mu.Unlock()
			if slices.Contains(seeds, hostPort) {
				g.recordUnanswered(hostPort, g.joinSeedAddrs(addrs, record), err == nil)
				return
			}
			for _, addr := range addrs {
				wg.Go(func() { record(g.list.Load().Join([]string{addr})) })
			}
		})
	}
	wg.Wait()
	if joined > 0 {
		return joined, nil
	}
	return 0, errors.Join(errs...)
}

// maxAddrsPerHost bounds the addresses of one host name that are contacted in one round.
const maxAddrsPerHost = 32

// lookUp resolves a host:port address. Of too many addresses, it returns a random selection.
func (g *Gossip) lookUp(hostPort string) ([]string, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(g.ctx, resolveTimeout)
	defer cancel()
	addrs, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("failed to resolve %s: %w", hostPort, err)
	}
	for i, ip := range addrs {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs[:min(maxAddrsPerHost, len(addrs))], nil
}

// RejoinWindow returns the time within which live members contact a member that has restarted at its old
// address and knows no other node.
func (g *Gossip) RejoinWindow() time.Duration { return 3*g.interval/2 + joinTime }

// rejoinTargets returns a random selection of addresses to contact, and whether no other node is alive. The
// candidates are the seeds with no live node at their address, the spared nodes, and the members that are gone.
// Members that left are included, because they may return with an empty directory and know no other node. Clients
// are not, because they never return under the same ID. The caller must hold g.mu.
func (g *Gossip) rejoinTargets() (addrs []string, alone bool) {
	if g.leaving {
		return nil, false
	}
	have := map[string]bool{g.self.GossipAddr: true}
	for _, e := range g.table.nodes {
		if !e.State.gone() && !e.spared {
			have[e.GossipAddr] = true
		}
	}
	alone = g.table.liveCount() == 0
	add := func(addr string) {
		if !have[addr] {
			have[addr] = true
			addrs = append(addrs, addr)
		}
	}
	for _, s := range g.seeds {
		add(s)
	}
	for _, e := range g.table.nodes {
		if e.spared || e.State.gone() && e.Role == RoleMember {
			add(e.GossipAddr)
		}
	}
	for _, addr := range g.discoveryTargets() {
		if addr != g.self.GossipAddr && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	limit := maxJoins
	if alone {
		limit = maxJoinsAlone
	}
	return addrs[:min(limit, len(addrs))], alone
}
