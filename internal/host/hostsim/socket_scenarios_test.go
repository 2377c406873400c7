package hostsim

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

const (
	// failoverBound is how long a cluster without other faults may take to replace a server whose process has died.
	failoverBound = 2 * time.Second
	// minDowntime lets an agent notice that the connections of its host have ended.
	minDowntime = 100 * ms
)

// A socketScenario is a scenario for servers on the socket.
type socketScenario struct {
	name string
	// withAdapter adds a server that has an adapter, as during a switch between the two.
	withAdapter bool
	faults      Faults
	run         func(*socketWorld)
}

var socketScenarios = []socketScenario{
	{name: "agents", faults: Faults{Late: 60, LateWrites: 10}, run: (*socketWorld).restartAgents},
	{name: "kills", run: (*socketWorld).killHosts},
	{name: "pauses", faults: Faults{LateWrites: 20}, run: (*socketWorld).pauseHosts},
	{name: "reelections", faults: Faults{LateWrites: 5, Unknown: 40}, run: (*socketWorld).reelect},
	{name: "cancels", faults: Faults{LateWrites: 5}, run: (*socketWorld).readAbandoned},
	{name: "refusals", faults: Faults{Refused: 3}, run: func(w *socketWorld) { w.refuseWrites() }},
	{name: "mounts", faults: Faults{LateWrites: 10}, run: (*socketWorld).changeMounts},
	{name: "pool", run: (*socketWorld).shrinkPools},
	{name: "feedless", withAdapter: true, run: func(w *socketWorld) { w.loseFeed() }},
	{name: "quorum", faults: Faults{Unknown: 40}, run: (*socketWorld).loseQuorum},
	{
		name: "mixed", withAdapter: true, run: (*socketWorld).mix,
		faults: Faults{Late: 30, Unknown: 40, Partial: 5, Extra: 4, TooOld: 40},
	},
}

// activeHost waits until a server is active. It returns any host if that server has an adapter, or if there is none.
func (w *socketWorld) activeHost() *stockHost {
	w.awaitCommits()
	r := w.active()
	for _, h := range w.hosts {
		if r != nil && h.Server == r.Server {
			return h
		}
	}
	return w.anyHost()
}

func (w *socketWorld) anyHost() *stockHost { return w.hosts[w.IntN(len(w.hosts))] }

// restartAgent replaces the agent of a host, which goes on.
func (w *socketWorld) restartAgent(h *stockHost, kill bool) {
	logf("FAULT the agent of %s restarts (killed: %v)", h.name, kill)
	old := h.agent.Load()
	if kill {
		old.kill()
		w.stopping.Go(old.stop)
	} else {
		old.stop()
	}
	w.wait(w.upTo(time.Second))
	a := w.startAgent()
	h.agent.Store(a)
	h.link = a.link
}

// restartAgents also hits a host early in its term, when it has no renewal under way that would fail.
func (w *socketWorld) restartAgents() {
	for _, kill := range []bool{true, false, w.oneIn(2)} {
		w.restartAgent(w.activeHost(), kill)
		w.restartAgent(w.anyHost(), w.oneIn(2))
		w.wait(w.upTo(6 * time.Second))
	}
}

// killHost ends a host's connections without a goodbye. After downtime, it starts another one beside the same agent.
func (w *socketWorld) killHost(h *stockHost, downtime time.Duration) {
	logf("FAULT %s is killed", h.name)
	h.process.kill()
	h.cancel()
	w.stopping.Go(h.Stop)
	w.wait(downtime)
	next := w.startHost(h.agent.Load())
	for i := range w.hosts {
		if w.hosts[i] == h && next != nil {
			w.hosts[i] = next
		}
	}
}

func (w *socketWorld) killHosts() {
	for range 3 {
		w.wait(w.upTo(6 * time.Second))
		h := w.activeHost()
		_, _ = h.sql.Get(context.Background(), root) // This leaves a connection outside a transaction. Only the end of such a one proves a death.
		w.killHost(h, failoverBound)
		if w.active() == nil {
			w.failf("progress", "no server is active %v after the death of %s", failoverBound, h.name)
		}
	}
}

// pauseHost stops a host with requests in flight. OpenBao often stops between its check of the lock and its commit.
func (w *socketWorld) pauseHost(h *stockHost) {
	logf("FAULT %s is paused", h.name)
	if h.sql.transacts() {
		h.process.pauseBefore(hostsql.Commit)
		w.wait(w.upTo(time.Second))
	}
	h.process.pause()
}

// sealOthers makes all hosts but one give up the lock and their requests for it, and returns a function that undoes it.
func (w *socketWorld) sealOthers(but *stockHost) (unseal func()) {
	logf("FAULT all but %s are sealed", but.name)
	for _, h := range w.hosts {
		h.sealed.Store(h != but)
		if r := h.role.Load(); r != nil && h != but {
			r.end()
		}
	}
	w.wait(5 * time.Second) // The agents withdraw the requests.
	return func() {
		for _, h := range w.hosts {
			h.sealed.Store(false)
		}
	}
}

// pauseHosts wakes a former holder after a successor has written: while that is active, after the lock has become free
// again, and after the former holder's agent has restarted too.
func (w *socketWorld) pauseHosts() {
	for _, variant := range []struct{ free, restart bool }{{false, w.oneIn(2)}, {true, false}, {true, true}} {
		h, unseal := w.activeHost(), func() {}
		w.pauseHost(h)
		w.awaitSuccessor(h)
		if variant.free {
			unseal = w.sealOthers(h)
		}
		if variant.restart {
			w.restartAgent(h, w.oneIn(2))
		}
		logf("%s wakes", h.name)
		h.process.wake()
		w.wait(2 * time.Second)
		w.awaitCommits()
		unseal()
	}
}

// awaitSuccessor waits until a server other than h has written.
func (w *socketWorld) awaitSuccessor(h *stockHost) {
	w.await(func() error {
		if r := w.active(); r == nil || r.Server == h.Server {
			return errors.New("no other server has taken over")
		}
		return nil
	})
	w.awaitCommits()
}

// reelect makes the same host win the lock again and again.
func (w *socketWorld) reelect() {
	defer w.sealOthers(w.activeHost())()
	for range 4 {
		w.awaitCommits()
		w.repeat(1, (*world).evict, (*world).StepDown)
	}
}

// cancelRequests has clients hang up at any point of their requests. Each time, the driver closes a connection.
func (w *socketWorld) cancelRequests() {
	h := w.activeHost()
	h.sql.DB.SetMaxIdleConns(2) // the hosts' default
	w.JudgeNoFailover(func(string) {
		var clients sync.WaitGroup
		defer clients.Wait()
		r := h.role.Load()
		for range 150 {
			impatient := &role{Server: r.Server, term: r.term, lost: r.lost, data: r.data}
			impatient.ctx, impatient.end = context.WithTimeout(r.ctx, w.upTo(150*ms))
			clients.Go(func() {
				defer impatient.end()
				impatient.write()
			})
			w.wait(w.upTo(100 * ms))
		}
	})
}

// changeMounts has clients hang up on writes that cannot be reverted.
func (w *socketWorld) changeMounts() {
	w.mounting.Store(true)
	w.wait(20 * time.Second)
	w.mounting.Store(false)
	w.wait(pghost.RenewInterval) // The last term may be ending.
}

// shrinkPools gives the hosts hardly more connections than their requests for the lock occupy.
func (w *socketWorld) shrinkPools() {
	replaceHosts := func(pool int) {
		w.pool = pool
		for _, h := range w.hosts {
			w.killHost(h, minDowntime)
		}
		w.wait(failoverBound)
		w.awaitCommits()
	}
	smallest := 1
	if w.product == hostsql.OpenBao {
		smallest = 2 // A commit checks the lock through another connection.
	}
	replaceHosts(smallest + w.IntN(2))
	w.JudgeNoFailover(func(string) {
		for range 8 {
			before := w.commits.Load()
			w.wait(2 * time.Second)
			if w.commits.Load() == before {
				w.failf("progress", "the writes have stalled with a pool of %d", w.pool)
			}
		}
	})
	replaceHosts(defaultPool)
}

// loseQuorum cuts all agents off, first briefly, and then for longer than the lock lasts.
func (w *socketWorld) loseQuorum() {
	for _, d := range []time.Duration{w.upTo(5 * time.Second), 15*time.Second + w.upTo(10*time.Second)} {
		w.awaitCommits()
		for _, s := range w.running() {
			w.afflict(s, cut, d)
		}
		w.wait(d)
	}
}

// mix injects all kinds of faults, which may overlap.
func (w *socketWorld) mix() {
	var waking sync.WaitGroup
	defer waking.Wait()
	w.repeat(8, (*world).evict, (*world).StepDown, (*world).disturb,
		func(*world) { w.restartAgent(w.anyHost(), w.oneIn(2)) },
		func(*world) { w.killHost(w.anyHost(), minDowntime+w.upTo(time.Second)) },
		func(*world) {
			h := w.anyHost()
			w.pauseHost(h)
			waking.Go(func() {
				w.wait(w.upTo(25 * time.Second))
				h.process.wake()
				w.wait(pghost.RenewInterval) // A lock that was granted during the pause can expire before its first renewal.
			})
		})
}
