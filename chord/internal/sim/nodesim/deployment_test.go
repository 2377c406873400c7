//go:build nodesim

package nodesim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

const (
	// deployBound is the time within which a rollout or a change of size ends.
	deployBound = 5 * time.Minute
	// deployCallBound is the time within which a call succeeds during a deployment without partitions.
	deployCallBound = 5 * time.Second
	// killInterval is how far apart the copies of a scale-down are killed. Nothing tells an orchestrator how long to wait.
	killInterval = 15 * time.Second
)

// anyPolicy returns a policy that never takes more copies away without a handover than a quorum can spare.
func anyPolicy() policy {
	p := policy{
		volumes: pick("discarded", "discarded", "kept", "memory"), awaitsExit: oneIn(3),
		drain: pick(10*ms, 10*ms, 3*time.Second), grace: 30 * time.Second, probe: pick(100*ms, time.Second),
	}
	switch pick("closed", "closed", "closed", "killed", "killed", "short grace") {
	case "killed":
		p.kills = true
	case "short grace":
		p.drain, p.grace, p.awaitsExit = 10*ms, 100*ms+rand.N(time.Second), true
	default:
		p.surge = pick(0, 0, 1, 1, 2, 9)
		p.awaitsExit = p.awaitsExit || p.surge == 0 && oneIn(2)
	}
	if p.abrupt() {
		p.surge = pick(0, 1, 1)
	}
	if p.volumes == "kept" && oneIn(2) {
		p.surge, p.awaitsExit = 0, true
	}
	if p.surge == 0 || !p.abrupt() && oneIn(4) {
		p.unavailable = 1
	}
	return p
}

// abrupt reports whether copies may end before they have handed over.
func (p policy) abrupt() bool { return p.kills || p.grace < 30*time.Second }

// deployment is a run in which an orchestrator replaces and scales the members, and no operator helps.
type deployment struct {
	orchestrator
	// partitioned is set if copies are cut off meanwhile. Calls may then fail, and so may Close.
	partitioned bool
}

// runDeployment is the scenario "deployment". It has judgments of its own, because its ring may have no disks.
func runDeployment(c *callers) {
	c.founders, c.floor, c.keepsCopies = 3, 3, true
	d := &deployment{orchestrator: orchestrator{callers: c, policy: anyPolicy(), size: 3}, partitioned: oneIn(3)}
	d.onStart, d.onScaleDown = d.cutOffNewcomers, d.cutOffLeavers
	d.hasty = !d.abrupt() && !d.partitioned && d.surge == 0 && d.awaitsExit && d.volumes != "kept"
	c.logf("POLICY %+v, partitions %v, replicas %d, %v apart", d.policy, d.partitioned, c.replicas, c.far)
	d.converge(deployBound)
	pick(c.start, c.startCold, c.startCold)() // The other workloads take most of the CPU time.
	var meanwhile crew
	if d.partitioned {
		meanwhile.loop(1, 5*time.Second, d.isolateOne)
	} else {
		meanwhile.loop(1, 500*ms, d.judgeCall)
	}
	for range 4 {
		pick(d.rollOut, d.rollOut, d.resize)()
		d.judgeStops()
	}
	meanwhile.stop()
	c.stop()
	c.judgeRecovery()
	c.judgeSafety(c.running())
	d.stopService()
}

func (d *deployment) rollOut() {
	d.version++
	d.logf("PHASE rollout %d", d.version)
	before := d.configuration()
	d.converge(deployBound)
	fixed := d.volumes == "kept" && d.surge == 0 && d.awaitsExit && len(before.All()) == d.floor && !d.partitioned
	if after := d.configuration(); fixed && after.Epoch != before.Epoch {
		d.failf("cost", "a restart of fixed machines has changed the ring from epoch %d to %d", before.Epoch, after.Epoch)
	}
	replaces := d.kills && d.surge == 0 && d.volumes == "discarded" && len(before.All()) == d.floor && !d.partitioned
	if after := d.configuration(); replaces && after.Epoch > before.Epoch+2*uint64(d.floor) {
		d.failf("cost", "the successors of killed copies took from epoch %d to %d, which is more than one change each", before.Epoch, after.Epoch)
	}
}

func (d *deployment) resize() {
	size := 3
	if d.size == 3 {
		size = pick(4, 5, 7, 7, 9)
	}
	d.logf("PHASE size %d", size)
	if d.abrupt() && d.size > size {
		d.pauseAfterKill() // A rollout with a surge ends with a kill.
	}
	for d.abrupt() && d.size > size {
		d.size--
		d.converge(deployBound)
		d.pauseAfterKill()
	}
	before := d.configuration()
	// A change can admit a joiner just as it stops, and must then be rolled back.
	hasJoiners := len(before.All()) < d.size
	together := d.size > size && d.drain < 100*ms && !d.partitioned && !hasJoiners
	d.size = size
	d.converge(deployBound)
	if after := d.configuration(); together && after.Epoch > before.Epoch+2 {
		d.failf("cost", "copies that stopped together took from epoch %d to %d to leave", before.Epoch, after.Epoch)
	}
}

func (d *deployment) pauseAfterKill() {
	time.Sleep(killInterval)
	if d.partitioned { // The ring cannot shrink while a partition takes the rest of its quorum.
		d.await("progress", recoveryBound, d.settled)
	}
}

// isolateOne cuts a copy off for less than the grace.
func (d *deployment) isolateOne() {
	defer pick(d.running()...).inject(isolation)()
	time.Sleep(rand.N(pick(2*time.Second, 10*time.Second)))
}

// cutOffNewcomers may keep enough new copies away from the others that they could found a ring of their own.
func (d *deployment) cutOffNewcomers(started []*machine) {
	if d.partitioned && len(started) >= d.founders && len(d.running()) >= d.founders {
		time.AfterFunc(rand.N(20*time.Second), d.isolate(anyPort, started...))
	}
}

// cutOffLeavers may keep the copies of a scale-down away from those that stay, for a part of their grace.
func (d *deployment) cutOffLeavers(surplus []*machine) {
	if d.partitioned && !d.abrupt() {
		time.AfterFunc(rand.N(10*time.Second), d.isolate(anyPort, surplus...))
	}
}

// judgeCall requires that a ready copy serves, as long as its host does not close it.
func (d *deployment) judgeCall() {
	ready := d.podsWhere(d.ready)
	if len(ready) == 0 {
		d.failf("progress", "no copy is ready")
	}
	p := pick(ready...)
	ctx, key, before := within(deployCallBound), "probe/"+string(rune('a'+rand.N(26))), d.configuration()
	err := errOf(p.proc.node.Put(ctx, key, nil, backend.PutOptions{}))
	// A ring change raises the owners' floors, so a put that they reject cannot rule out that its new key came and went.
	if backend.CodeOf(err) == backend.UnknownOutcome && (before.Joint() || d.configuration().Epoch > before.Epoch) {
		err = errOf(p.proc.node.Put(ctx, key, nil, backend.PutOptions{}))
	}
	if err != nil && !p.terminating {
		d.failf("progress", "a put at %s has failed: %v", p, err)
	}
}

// judgeStops requires that no stop has cost the quorum, unless a partition has helped.
func (d *deployment) judgeStops() {
	if len(d.stopErrors) > 0 && !d.partitioned {
		d.failf("progress", "a copy could not stop cleanly: %v", d.stopErrors[0])
	}
	d.stopErrors = nil
}

// stopService stops all copies, together or in turn. Their volumes must bring everything back, and without volumes, a
// stop must report the loss.
func (d *deployment) stopService() {
	inTurn, inMemory := oneIn(2), d.volumes == "memory"
	d.logf("PHASE stop, in turn: %v", inTurn)
	last := d.active()[0]
	if err := setBoth(context.Background(), last.proc.node, "last", []byte("value")); err != nil {
		d.failf("progress", "the last write has failed: %v", err)
	}
	d.kills, d.grace, d.spare, d.volumes = false, 30*time.Second, nil, "kept"
	for _, p := range d.active() {
		if d.terminate(p); inTurn {
			d.stopping.Wait()
		}
	}
	d.stopping.Wait()
	if (inMemory || inTurn) && len(d.stopErrors) == 0 {
		d.failf("health", "no copy has reported that its stop loses the data or the quorum")
	}
	if inMemory {
		return
	}
	holders := slices.DeleteFunc(slices.Clone(d.spare), func(m *machine) bool { return m.proc.node.Left() })
	if len(holders) < d.floor {
		d.failf("safety", "only %v have kept their data", holders)
	}
	d.converge(deployBound)
	d.judgeRecovery()
	d.healthy = d.running()
	if e := d.mustGet("last"); e == nil {
		d.failf("safety", "the service has come back without its last write")
	}
}
