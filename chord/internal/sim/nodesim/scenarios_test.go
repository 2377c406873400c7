//go:build nodesim

package nodesim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// anyLayout returns the layout of a ring that tolerates the loss of a member.
func anyLayout() string {
	return pick("---", "---", "---", "---", "abc", "abc", "-----", "aabbc", "aabbc", "----", "aaabc", "aaabbcc", "------", "------", "aabbcc")
}

// anyReapTime returns the default, or a time that many faults outlast.
func anyReapTime() time.Duration { return pick(0, 0, 8*time.Second) }

// operate runs an operator's command at random nodes until it succeeds.
func (w *world) operate(what string, command func(*chord.Instance) error) {
	w.await("progress", recoveryBound, func() error {
		up := w.running()
		if len(up) == 0 {
			return errors.New("no node is running")
		}
		p := pick(up...).proc
		err := command(p.node)
		if w.logf("OPERATOR %s at %s: %v", what, p, err); err != nil || p.dead {
			return fmt.Errorf("%s at %s: %v", what, p, err)
		}
		return nil
	})
}

// remove removes machines that are gone.
func (w *world) remove(force bool, names ...string) {
	deadline := w.now() + recoveryBound
	w.operate(fmt.Sprint("remove ", names), func(n *chord.Instance) error {
		if conf := w.configuration(); conf != nil && !conf.Joint() && !slices.Contains(conf.Names(), names[0]) {
			return nil // an earlier attempt has taken effect
		}
		_, err := n.Remove(within(10*time.Second), ringadmin.RemoveRequest{Names: names, Force: force, Confirm: force})
		if force && err != nil && w.now() > deadline {
			w.judgeStuckRemoval(err)
		}
		return err
	})
}

// stormDuring has a storm last as long as command runs, but no longer than stormTime. It waits for both.
func (w *world) stormDuring(command func()) {
	defer with(&w.operating, true)()
	ctx, done := context.WithTimeout(context.Background(), stormTime)
	var operator sync.WaitGroup
	operator.Go(func() {
		defer done()
		time.Sleep(2*time.Second + rand.N(5*time.Second))
		command()
		time.Sleep(3 * time.Second)
	})
	w.storm(ringSteps, func() { <-ctx.Done() })
	operator.Wait()
}

// claim waits for an idle machine that passes the test, and keeps faults away from it.
func (w *world) claim(test func(*machine) bool) *machine {
	for ; ; time.Sleep(100 * ms) {
		if some := w.where(func(m *machine) bool { return m.up() && !m.busy && test(m) }); len(some) > 0 {
			m := pick(some...)
			m.busy = true
			return m
		}
	}
}

func (m *machine) isFounder() bool { return m.founder }

// destroy takes a machine away for good.
func (m *machine) destroy() {
	m.w.logf("GONE %s", m)
	m.gone = true
	m.proc.powerOff()
}

// reconfigure restarts a machine with other settings.
func (m *machine) reconfigure(change func()) {
	heal := m.w.claim(func(o *machine) bool { return o == m }).inject(shutdown)
	change()
	time.Sleep(rand.N(2 * time.Second))
	heal()
}

func faultsScenario(c *callers) {
	c.reap = anyReapTime()
	c.form(anyLayout(), oneIn(2))
	c.start()
	c.storm(writeSteps, func() { time.Sleep(stormTime) })
}

// resizeScenario has members join and leave.
func resizeScenario(c *callers) {
	c.reap = anyReapTime()
	c.form(pick("-", "-", "--", "---", "---", "abc", "-----", "aabbc", "------"), oneIn(3))
	c.start()
	resize := func() {
		members, idle := c.where(func(m *machine) bool { return !m.client }), c.idle()
		if len(members) <= min(3, c.founders) || len(members) <= c.founders && oneIn(2) {
			c.add(pick(members...).zone).start()
		} else if m := pick(members...); slices.Contains(idle, m) {
			m.leave()
		}
	}
	var operator crew
	operator.loop(1, 3*time.Second, resize)
	c.storm(ringSteps, func() { time.Sleep(stormTime); operator.over = true })
	operator.Wait()
}

// shrinkScenario has a member leave a small ring, while a long fault hits another one at a step of that change.
func shrinkScenario(c *callers) {
	c.form(pick("--", "--", "---", "----"), false)
	c.start()
	time.Sleep(rand.N(stormTime / 4))
	leaver := pick(c.machines...)
	var operator sync.WaitGroup
	defer operator.Wait()
	operator.Go(leaver.leave)
	c.awaitStep(pick(ringSteps...), stormTime)
	defer pick(c.others(leaver)...).inject(pick(powerLoss, isolation, stall))()
	time.Sleep(rand.N(stormTime))
}

// leave does what the command does: if the member has left, the agent exits and empties its directory.
func (m *machine) leave() {
	defer with(&m.busy, true)()
	m.proc.leaving = true
	err := m.proc.node.Leave(within(30 * time.Second))
	if m.w.logf("OPERATOR leave at %s: %v", m, err); err == nil {
		m.gone = true
		m.proc.stop()
	}
}

// joinersScenario loses the joiners of a change that has just begun. They may return after its rollback.
func joinersScenario(c *callers) {
	c.form(pick("-", "--", "---", "---", "abc"), false)
	c.start()
	old := c.running()
	for i := range pick(1, 2, 3, 3) {
		c.add(old[i%len(old)].zone)
	}
	joiners := c.others(old...)
	for _, m := range joiners {
		go m.start()
	}
	if c.awaitStep("joint=true", time.Minute) == nil {
		c.failf("progress", "%v are not admitted", joiners)
	}
	together(joiners, (*machine).destroy)
	if time.Sleep(rand.N(time.Second)); oneIn(2) {
		c.strike(nil, blackout)
	}
	c.storm(ringSteps, func() { time.Sleep(stormTime / 2) })
	if c.stop(); oneIn(2) {
		c.judgeRecovery()
		time.Sleep(rand.N(time.Minute))
		together(joiners, func(m *machine) { m.gone = false; m.start() })
	}
}

// replaceScenario replaces a member that has lost its disk.
func replaceScenario(c *callers) {
	c.form(anyLayout(), oneIn(2))
	c.start()
	c.stormDuring(func() {
		m := c.claim((*machine).isFounder)
		if m.destroy(); oneIn(2) {
			m.disk, m.founder, m.gone, m.busy = newDisk(), false, false, false
			m.start()
			return
		}
		c.add(m.zone).start()
		c.remove(false, m.name)
	})
}

// upgradeScenario upgrades a ring that was founded at a lower level. From an early release, all nodes stop and start again.
// From the last release they restart one by one, as they will for the next level.
func upgradeScenario(c *callers) {
	c.level = 1 + rand.N(ring.BaseLevel-1)
	c.form(pick("-", "---", "---", "-----", "------"), oneIn(2))
	c.start()
	if oneIn(2) {
		c.storm(writeSteps, func() { time.Sleep(stormTime / 4) })
		c.level = ring.Level
		together(c.machines, func(m *machine) {
			m.reconfigure(func() { m.baseLevel, m.level = ring.BaseLevel, ring.Level })
		})
		c.storm(writeSteps, func() { time.Sleep(stormTime / 2) })
		return
	}
	holder := pick(pick(c.members()...), nil, nil, nil) // keeps the way back open
	c.stormDuring(func() {
		for _, m := range slices.Backward(c.machines) { // the client goes first
			m.reconfigure(func() {
				if m == holder {
					m.heldLevel = m.level
				}
				m.level = ring.Level
			})
		}
	})
}

// restoredDisksScenario starts all members from copies of their disks of one instant, as after a blackout.
func restoredDisksScenario(c *callers) {
	c.form(anyLayout(), false)
	c.start()
	c.storm(writeSteps, func() { time.Sleep(stormTime / 4) })
	heal := pick(c.running()...).inject(blackout)
	c.restoredDisks = "label"
	heal()
	c.storm(writeSteps, func() { time.Sleep(stormTime / 2) })
}

// driftScenario lets the clock of a member or a client run ahead.
func driftScenario(c *callers) {
	c.form("---", true)
	driftingClock(pick(c.machines...))
}

// zonesScenario has a ring adopt zones, or moves members between them.
func zonesScenario(c *callers) {
	c.form(pick("---", "-----", "abc", "aabbc", "aabbcc"), oneIn(3))
	c.start()
	c.stormDuring(func() {
		for i, m := range c.machines {
			if m.zone == "" || oneIn(3) {
				m.reconfigure(func() { m.zone = string("abc"[pick(i%3, i%3, rand.N(3))]) })
			}
		}
	})
}
