//go:build nodesim

package nodesim

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// majorityScenario takes away the good copies that would hide a wrong answer. Each round leaves writes at a bare
// majority, harms one of those copies, and reads while the others are gone.
func majorityScenario(c *callers) {
	c.form(anyLayout(), oneIn(2))
	c.start()
	defer with(&c.preempt, pick(0, 500, 5000))()
	for range 2 {
		c.majorityRound(c.readWhileHarmed)
		c.judgeRecovery()
		c.judgeDisks()
	}
	defer c.suspendAntiEntropy()()
	c.majorityRound(c.readAfterRepair)
	c.judgeRecovery()
}

// A cast has the roles of the members in a round. Those behind miss the writes, and the good ones miss the reads.
type cast struct {
	behind, good []*machine
	victim       *machine
}

func (c *callers) majorityRound(play func(cast)) {
	minorities := c.minorities()
	behind := minorities[0]
	i := slices.IndexFunc(minorities, func(other []*machine) bool {
		return !slices.ContainsFunc(other, func(m *machine) bool { return slices.Contains(behind, m) })
	})
	if i < 0 { // a member has yet to rejoin
		return
	}
	good := minorities[i]
	victim := pick(slices.DeleteFunc(c.members(), func(m *machine) bool { return slices.Contains(behind, m) || slices.Contains(good, m) })...)

	c.logf("ROUND with %v behind, %s harmed and %v gone", behind, victim, good)
	play(cast{behind, good, victim})
}

// readWhileHarmed takes the good copies away before the victim can be repaired from them.
func (c *callers) readWhileHarmed(roles cast) {
	catchUp := injectAll(roles.behind, pick(isolation, isolation, powerLoss, shutdown, stall))
	time.Sleep(rand.N(2 * time.Second))
	c.eachColdFolder(func(folder int) { c.writeCold(c.others(roles.behind...), folder) })
	if oneIn(3) { // gives anti-entropy and the collection of tombstones a chance to go wrong
		time.Sleep(rand.N(15 * time.Second))
	}
	victim := roles.victim
	pick(victim.losePower, victim.losePower, victim.loseLastWrites, victim.flipCells, victim.flipCells)()

	bringBack := injectAll(roles.good, pick(isolation, isolation, powerLoss))
	catchUp()
	for range 2 + rand.N(3) {
		time.Sleep(rand.N(3 * time.Second))
		c.eachColdFolder(func(folder int) { c.useColdFolder(c.others(roles.good...), folder, 8) })
	}
	bringBack()
}

// readAfterRepair lets the victim be repaired or replaced, and then relies on what that has brought it. The keys are
// its own, because any other read would repair them too.
func (c *callers) readAfterRepair(roles cast) {
	r := newRegisters(c, "m")
	r.padded = true
	c.eachColdFolder(func(folder int) { r.step(c.running(), folder, "fill") })
	catchUp := injectAll(roles.behind, pick(severed, powerLoss))
	time.Sleep(rand.N(2 * time.Second))
	c.eachColdFolder(func(folder int) { r.step(c.others(roles.behind...), folder, pick(coldWrites...)) })
	catchUp()

	pick(roles.victim.flipCells, roles.victim.replaceDisk)()
	c.await("progress", recoveryBound, c.settled)
	c.judgeDisks()

	defer injectAll(roles.good, isolation)()
	time.Sleep(rand.N(3 * time.Second))
	c.eachColdFolder(func(folder int) { r.step(c.others(roles.good...), folder, pick(coldReads...)) })
}

// replaceDisk restarts a member with an empty disk.
func (m *machine) replaceDisk() {
	defer m.inject(powerLoss)()
	m.disk, m.founder, m.harmed = newDisk(), false, true
}

// eachColdFolder calls f for all cold folders at once, and waits.
func (c *callers) eachColdFolder(f func(folder int)) {
	var calls sync.WaitGroup
	for folder := range coldFolders {
		calls.Go(func() { f(folder) })
	}
	calls.Wait()
}

// injectAll gives some machines the same fault until heal is called.
func injectAll(machines []*machine, f fault) (heal func()) {
	heals := map[*machine]func(){}
	together(machines, func(m *machine) {
		heal := m.inject(f)
		heals[m] = heal
	})
	return func() { together(machines, func(m *machine) { heals[m]() }) }
}

func (m *machine) losePower() { m.inject(powerLoss)() }

// relay leaves a machine behind, and then has it stand in for another one.
var relay = fault{"relay", func(m *machine) func() {
	reconnect := m.w.isolate(anyPort, m)
	return func() {
		idle := m.w.idle()
		if len(idle) == 0 {
			reconnect()
			return
		}
		defer pick(idle...).inject(pick(isolation, powerLoss))()
		reconnect()
		time.Sleep(rand.N(4 * time.Second))
	}
}}
