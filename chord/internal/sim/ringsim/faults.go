package ringsim

import (
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// faults injects random faults until the workload ends, and then heals them.
type faults struct {
	sim                       *Sim
	crash, cut, clocks, disks bool
	until                     time.Duration
}

func (f *faults) run() {
	k := f.sim.kernel
	if k.Now > f.until {
		f.heal()
		return
	}
	if f.crash && k.Chance(0.4) {
		f.crashOne()
	}
	if f.cut && k.Chance(0.3) {
		f.repartition()
	}
	if f.clocks && k.Chance(0.2) {
		n := f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))]
		n.skew += k.Between(-2*time.Second, 2*time.Second) // forward or backward
	}
	if f.clocks && f.sim.register.MaxDrift == 0 && k.Chance(0.02) {
		f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))].skew -= k.Between(0, time.Minute) // an operator sets the clock wrong
	}
	if f.disks && f.sim.spareDisks > 0 && k.Chance(0.05) {
		f.breakDisk()
	}
	if f.sim.staleDisks && k.Chance(0.6) {
		f.backUp()
	}
	f.spreadRumor()
	k.After(k.Between(f.sim.faultInterval/4, f.sim.faultInterval), f.run)
}

func (f *faults) crashOne() {
	k := f.sim.kernel
	n := f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))]
	if !n.up {
		return
	}
	n.crash()
	f.sim.stats.Crashes++
	if f.sim.staleDisks && k.Chance(0.5) {
		f.restoreBackup(n)
	}
	down := k.Between(time.Millisecond, 800*time.Millisecond)
	if k.Chance(0.3) {
		down = k.Between(0, 5*time.Millisecond)
	}
	k.After(down, func() {
		if !n.up && !n.dead() {
			n.start()
		}
	})
}

// breakDisk kills a member permanently, if the ring tolerates the loss.
func (f *faults) breakDisk() {
	n := f.sim.nodes[f.sim.kernel.Rand.IntN(len(f.sim.nodes))]
	if n.disk == nil || n.disk.broken || !f.sim.chainSurvivesWithout(n) {
		return
	}
	for _, c := range f.sim.proposed {
		if !f.sim.tolerates(c, n) {
			return
		}
	}
	n.disk.broken = true // the next Load fails
	f.sim.spareDisks--
	f.sim.stats.DeadDisks++
}

// repartition heals all partitions and may create a new one. Some links across the partition keep working,
// some of them in one direction only.
func (f *faults) repartition() {
	k := f.sim.kernel
	clear(f.sim.network.cut)
	if k.Chance(0.5) {
		return
	}
	f.sim.stats.Cuts++
	side := k.Rand.Uint64()
	for i, a := range f.sim.nodes {
		for j, b := range f.sim.nodes {
			if side>>i&1 != side>>j&1 && k.Chance(0.8) {
				f.sim.network.cut[[2]ring.Node{a.id, b.id}] = true
			}
		}
	}
}

// spreadRumor tells a node, truthfully or not, that some node is slow, down or up again. Failure detection
// only determines which owners are asked first, so it may be wrong.
func (f *faults) spreadRumor() {
	k := f.sim.kernel
	a, b := f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))], f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))]
	if !a.up {
		return
	}
	if a == b {
		a.shard.SetSlow([]ring.Node{f.sim.nodes[k.Rand.IntN(len(f.sim.nodes))].id})
		return
	}
	up := a.sees(b) && !f.sim.network.cut[[2]ring.Node{a.id, b.id}]
	if k.Chance(0.1) {
		up = !up
	}
	id := b.id
	a.do(func(now register.Now) { a.shard.Reachable(now, id, up) })
}

// heal ends all faults except the final outage of a zone, and tells every node which others are up.
func (f *faults) heal() {
	clear(f.sim.network.cut)
	f.sim.network.loss, f.sim.network.late, f.sim.network.lateWrites = 0, 0, 0
	f.sim.stalls, f.sim.healed = 0.02, true
	for _, n := range f.sim.nodes {
		if f.sim.register.MaxDrift != 0 {
			n.skew = 0 // an operator corrects the clocks
		}
		if n.dead() && n.up {
			n.crash() // the node had not noticed its broken disk yet
		}
		if !n.up && !n.dead() {
			n.start()
		}
	}
	f.sim.announceReachability()
}

// announceReachability tells every node which others it can reach.
func (s *Sim) announceReachability() {
	for _, a := range s.nodes {
		for _, b := range s.nodes {
			if a != b && a.up {
				id, up := b.id, a.sees(b)
				a.do(func(now register.Now) { a.shard.Reachable(now, id, up) })
			}
		}
	}
}
