package ringsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/fence"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
)

// fenceDropper is an operator that repeatedly drops the fence of a lock, while former holders keep writing
// and new holders raise their fences.
type fenceDropper struct {
	lockHolder
	dropped []droppedFence
}

// droppedFence is a sealed attempt that no fence table may hold once it has reached the given drop step.
type droppedFence struct {
	sealed register.Attempt
	step   uint64
}

// run drops the fence once and schedules the next drop, whatever the outcome.
func (d *fenceDropper) run() {
	s := d.sim
	d.after(1200*time.Millisecond, d.run)
	d.checkTables()
	if n := s.randomNode(); n != nil {
		n.spawn(s.kernel.Between(100*time.Millisecond, 3*time.Second), func(p *process) { d.drop(fenceEnv{p}) })
	}
}

func (d *fenceDropper) drop(f fenceEnv) {
	s := d.sim
	before, err := fence.Load(f, d.lock)
	if err != nil || before.Empty() {
		return
	}
	// This workload never releases locks. This write takes the lock from the holder that raised the fence.
	if _, err := f.Change(d.lock, register.Change{Kind: register.Put}); err != nil {
		return
	}
	s.fenceEvents = append(s.fenceEvents, fenceEvent{fence: register.Fence{Key: d.lock, Token: before.InForce()}, at: s.kernel.Now, dropped: true})
	if fence.Drop(f, d.lock, before.InForce()) != nil {
		return
	}
	s.stats.FenceDrops++
	if after, err := fence.Load(f, d.lock); err == nil && before.Sealed.Token > 0 {
		d.dropped = append(d.dropped, droppedFence{before.Sealed, after.Drop.Step})
		d.check("the fence register", &after)
	}
}

// checkTables checks that no dropped fence has reappeared.
func (d *fenceDropper) checkTables() {
	for _, n := range d.sim.up() {
		if n.shard != nil {
			e := n.shard.FenceOf(d.lock)
			d.check("node "+n.name, &e)
		}
	}
}

func (d *fenceDropper) check(where string, e *register.FenceEntry) {
	back := slices.ContainsFunc(d.dropped, func(g droppedFence) bool { return e.Sealed == g.sealed && e.Drop.Step >= g.step })
	if back && d.sim.violation == nil {
		d.sim.violation = fmt.Errorf("%s has the fence of %q with token %d, which was dropped", where, d.lock, e.Sealed.Token)
	}
}

// droppedBy reports whether a drop of f had begun by time at.
func droppedBy(fences []fenceEvent, f register.Fence, at int64) bool {
	return slices.ContainsFunc(fences, func(d fenceEvent) bool {
		return d.dropped && d.fence.Key == f.Key && d.fence.Token >= f.Token && int64(d.at) <= at
	})
}
