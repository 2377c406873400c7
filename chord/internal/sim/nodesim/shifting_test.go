//go:build nodesim

package nodesim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

// shiftingScenario never has more than a bare majority, and exchanges it for another one while calls are under way.
// Whatever the old majority has told a caller, the new one knows only from the members that they share.
func shiftingScenario(c *callers) {
	c.form(anyLayout(), oneIn(2))
	c.start()
	defer with(&c.preempt, pick(0, 500, 5000))()
	defer c.suspendAntiEntropy()()
	r := newRegisters(c, "v")
	c.loop(10, 200*ms, r.visit)

	if oneIn(5) {
		defer pick(c.members()...).keepFull()()
	}
	minorities := c.minorities()
	heals := map[*machine]func(){}
	for end := c.now() + 2*stormTime; c.now() < end; {
		away := pick(minorities...)
		for _, m := range away {
			if heals[m] == nil && m.up() {
				heals[m] = m.inject(pick(absences...))
			}
		}
		for _, m := range c.others(away...) {
			if heal := heals[m]; heal != nil {
				delete(heals, m)
				heal()
			}
		}
		reconnect := c.detourClients()
		time.Sleep(rand.N(pick(20*(c.far+c.sync), time.Second, 3*time.Second)))
		reconnect()
		c.shakeOneOf(c.others(away...))
	}
	for _, m := range c.machines {
		if heal := heals[m]; heal != nil {
			heal()
		}
	}
	c.stop()
}

// absences are the ways in which a member is missing from the majority.
var absences = []fault{isolation, severed, severed, severed, deaf, powerLoss, shutdown, lostQueue, lostQueue}

// With these faults, what is under way when they end never arrives.
var (
	severed = fault{"isolation, and then lost connections", func(m *machine) func() {
		reconnect := m.w.isolate(meshPort, m)
		return func() {
			hangUp.begin(m)
			reconnect()
		}
	}}
	deaf = fault{"loss of incoming packets, and then lost connections", func(m *machine) func() {
		reconnect := m.w.block(m.w.others(m), []*machine{m}, meshPort)
		return func() {
			hangUp.begin(m)
			reconnect()
		}
	}}
	lostQueue = fault{"stalled disk, and then power loss", func(m *machine) func() {
		resume := with(&m.disk.stalled, true)
		return func() {
			m.proc.powerOff()
			resume()
			m.start()
		}
	}}
)

// shakeOneOf may make a member of the majority forget all that it has not made durable.
func (w *world) shakeOneOf(majority []*machine) {
	if m := pick(majority...); m.up() && oneIn(3) {
		heal := m.inject(pick(lostQueue, lostQueue, powerLoss, shutdown, hangUp))
		time.Sleep(rand.N(pick(10*(w.far+w.sync), time.Second)))
		heal()
	}
}

// detourClients may cut the clients off from some members, so that they need a relay.
func (w *world) detourClients() (heal func()) {
	clients := w.where(func(m *machine) bool { return m.client })
	return w.partition(clients, w.where(func(m *machine) bool { return !m.client && oneIn(4) }), meshPort)
}

var visitKinds = slices.Concat(coldWrites, []string{"get", "get", "get", "list", "list", "names", "names", "tree", "read txn"})

// visit makes a few calls at one node, mostly with one key, as a host does. It repeats a call that may have failed.
func (r *registers) visit() {
	at, key := []*machine{pick(r.machines...)}, rand.N(3)
	folder := max(0, r.weight/accessesPerFolder-rand.N(3))
	kind := pick(visitKinds...)
	for range 4 {
		if r.over || r.unknown[folder] > 2*maxColdUnknown {
			r.weight++
			return
		}
		r.weight++
		switch outcome := r.access(at, folder, kind, key); {
		case outcome == history.Indeterminate:
		case slices.Contains(coldWrites, kind):
			kind = pick("get", "get", "list", "names")
		case oneIn(2): // a node caches a listing only if it is repeated
			kind = pick(visitKinds...)
		}
		time.Sleep(rand.N(pick(r.far, time.Second)))
	}
}

// suspendAntiEntropy keeps the members from comparing their copies, as they may not get to it in a large ring. They
// resume at their next start.
func (w *world) suspendAntiEntropy() (resume func()) {
	stop := repeating(10*ms, func() {
		for _, m := range w.running() {
			if m.up() { // Suspend takes a lock, so other goroutines have run
				m.proc.node.Node().Repairer().Suspend()
			}
		}
	})
	return func() {
		stop()
		for _, m := range w.members() {
			m.reconfigure(func() {})
		}
	}
}
