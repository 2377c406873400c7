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
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// staleBound is how long a host's cache may miss a change: the five seconds of hosting.Store.Follow, and the
// interval at which it names keys.
const staleBound = 7 * time.Second

// hosts is the workload of servers that use package hosting. The one that holds the lock appends to lists,
// and all of them keep a cache.
type hosts struct {
	*lists
	// terms counts how often a server has acquired the lock.
	terms int
}

// borrowed is a node that its host does not close, because the run goes on.
type borrowed struct{ *chord.Instance }

func (borrowed) Close() error { return nil }

func startHosts(c *callers) {
	h := &hosts{lists: newLists(c)}
	for _, m := range c.machines[max(0, len(c.machines)-3):] {
		c.loop(1, time.Second, func() {
			if m.up() {
				h.serve(m.proc)
			}
		})
	}
	c.loop(1, time.Second, h.step) // a writer that bypasses the hosts
}

// serve runs a server for as long as its process lives.
func (h *hosts) serve(p *process) {
	s, err := hosting.New(borrowed{p.node}, map[string]string{"timeout": "3s"}, p.logger().Named("host"))
	if err != nil {
		panic(err)
	}
	var server crew
	stop := make(chan struct{})
	server.loop(1, time.Second, func() { h.lead(p, s, stop) })
	server.Go(func() { h.cache(p, s, &server) })
	for !p.dead && !h.over {
		time.Sleep(100 * ms)
	}
	server.over = true
	close(stop)
	h.Go(func() {
		time.Sleep(callBound) // the active server releases its lock
		s.Close()
		server.Wait()
	})
}

// lead waits for the lock and writes. Like a server that was paused, it goes on after it has lost the lock.
func (h *hosts) lead(p *process, s *hosting.Store, stop chan struct{}) {
	lock := s.NewLock("leader", p.name)
	if lost, _ := lock.Lock(stop); lost == nil {
		return
	}
	defer lock.Unlock()
	if held, _ := lock.IsActivelyHeld(within(time.Second)); !held || s.Register(lock) != nil {
		return
	}
	h.terms++
	term := h.terms
	h.logf("%s is the active server", p)
	for left := 10 + rand.N(40); left > 0 && !p.dead && !h.over; left-- {
		if time.Sleep(rand.N(200 * ms)); left == 8 {
			lock.Unlock()
		}
		t, deposed := h.begin(), h.terms > term
		t.end(h.record("host's transaction", p, 3*time.Second, func(ctx context.Context, _ *process) error { return t.hosted(ctx, s) }))
		if deposed && t.Outcome == history.Committed {
			h.failf("safety", "%s has succeeded at a former active server", t.Name)
		}
	}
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
