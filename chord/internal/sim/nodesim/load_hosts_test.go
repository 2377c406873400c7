//go:build nodesim

package nodesim

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsim"
)

// staleBound is how long a host's cache may miss a change: the five seconds of hosting.Store.Follow, and the
// interval at which it names keys.
const staleBound = 7 * time.Second

// hosts is the workload of servers that use package hosting: those of package hostsim, and one that only follows
// the changes of some lists.
type hosts struct {
	*lists
	cluster *hostsim.Cluster
	// servers outlast the callers, so that they can be judged at rest.
	servers crew
}

// borrowed is a node that its host does not close, because the run goes on.
type borrowed struct{ *chord.Instance }

func (borrowed) Close() error { return nil }

func startHosts(c *callers) {
	startIncrements(c, nil)
	h := &hosts{lists: newLists(c)}
	h.cluster = hostsim.New(hostsim.Config{
		Seed: rand.Uint64(), StandbyReads: !oneIn(4), Pause: 300 * ms, Distant: c.far > 10*ms, Direct: h.direct, Logf: c.logf,
		Fail: func(judgment string, err error) { c.failf(judgment, "%v", err) },
	})
	for _, m := range c.machines[max(0, len(c.machines)-3):] {
		h.servers.loop(1, 500*ms, func() { h.serve(m) })
	}
	if c.level >= feed.Level && oneIn(2) {
		h.judgeService()
	}
	h.cluster.SetFaults(pick(hostsim.Faults{}, hostsim.Faults{LateWrites: 20, Unknown: 40, Extra: 4, TooOld: 100}))
	c.loop(1, 8*time.Second, func() { h.cluster.StepDown(); time.Sleep(3 * time.Second) })
	c.loop(1, time.Second, h.step)
	c.loop(1, time.Second, func() { h.follow(pick(c.machines...)) })
	c.Go(func() {
		for !c.over {
			time.Sleep(100 * ms)
		}
		h.cluster.SetFaults(hostsim.Faults{})
		c.logf("the hosts were compared at rest: %v", h.cluster.JudgeRest()) // the ring may not have recovered yet
		h.servers.stop()
		h.cluster.Close()
	})
	c.finally(h.cluster.JudgeHistory)
}

func (h *hosts) direct(f func(context.Context, backend.Backend) error) error {
	_, _, err := h.callAt("past the hosts", func(ctx context.Context, p *process) error { return f(ctx, p.node) })
	return err
}

// judgeService runs before the scenario's faults. The death of a member must not affect an active server elsewhere.
func (h *hosts) judgeService() {
	h.cluster.JudgeService()
	if h.founders < 3 || h.reap != 0 {
		return
	}
	h.cluster.JudgeNoFailover(func(active string) {
		defer pick(h.where(func(m *machine) bool { return m.founder && m.name != active })...).inject(pick(powerLoss, crash))()
		time.Sleep(backend.MinTTL)
	})
	h.judgeRecovery()
}

// serve runs a server for as long as the machine's process lives.
func (h *hosts) serve(m *machine) {
	if !m.up() {
		return
	}
	p := m.proc
	server := h.cluster.Start(m.name, p.node, p.logger().Named("host"), func() bool { return p.dead })
	for !p.dead && !h.servers.over {
		time.Sleep(100 * ms)
	}
	h.servers.Go(server.Stop)
}

// follow runs a host without a mirror for as long as the machine's process lives.
func (h *hosts) follow(m *machine) {
	if !m.up() {
		return
	}
	p := m.proc
	s, err := hosting.New(borrowed{p.node}, map[string]string{"timeout": "3s"}, p.logger().Named("follower"))
	if err != nil {
		panic(err)
	}
	var server crew
	server.Go(func() { h.cache(p, s, &server) })
	for ; !p.dead && !h.over; time.Sleep(rand.N(time.Second)) {
		t := h.begin()
		t.end(h.record("host's transaction", p, 3*time.Second, func(ctx context.Context, _ *process) error { return t.hosted(ctx, s) }))
	}
	server.over = true
	s.Close()
	server.Wait()
}

func (t *listTxn) hosted(ctx context.Context, s *hosting.Store) error {
	tx := s.Begin(false)
	defer tx.Rollback(ctx)
	if oneIn(5) {
		if err := t.readAll(byName(tx.List(ctx, backend.ListQuery{Prefix: t.folder, Values: true}))); err != nil {
			return err
		}
	}
	for _, key := range t.keys[:1+rand.N(2)] {
		e, err := tx.Get(ctx, key)
		if t.read(key, e); err == nil {
			err = tx.Put(key, t.grow(key, e), false)
		}
		if err != nil {
			return err
		}
	}
	return tx.Commit(ctx)
}

// cache keeps the lengths of lists until the store names their keys, and checks that none stays stale.
func (h *hosts) cache(p *process, s *hosting.Store, server *crew) {
	lengths, named, staleSince := map[string]int{}, map[string]int{}, map[string]time.Duration{}
	//lint:ignore SA1019 Follow is released, so it must keep working.
	s.Follow(func(keys ...string) {
		for _, key := range keys {
			named[key]++
			delete(lengths, key)
			delete(staleSince, key)
		}
	})
	for ; !server.over; time.Sleep(rand.N(500 * ms)) {
		for key, n := range lengths {
			if n < h.acked[key] {
				if staleSince[key] = cmp.Or(staleSince[key], h.now()); h.now()-staleSince[key] > staleBound {
					h.failf("safety", "the host at %s has cached an old version of %s for %v", p, key, staleBound)
				}
			}
		}
		key := h.begin().keys[0]
		if _, cached := lengths[key]; !cached {
			before := named[key]
			if e, err := s.Get(within(time.Second), key); err == nil && named[key] == before {
				lengths[key] = len(numbers(e))
			}
		}
	}
}
