package ringsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/tombstone"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// tombstoneCollector has the members take turns at collecting tombstones. Collections overlap with each
// other and with ring changes.
type tombstoneCollector struct {
	sim   *Sim
	pause time.Duration
	until time.Duration
}

func (f *tombstoneCollector) run() {
	k := f.sim.kernel
	if k.Now > f.until {
		return
	}
	if n := f.sim.gcTurns.next(k, f.sim.nodes); n.up && n.disk != nil {
		n.collectTombstones()
	}
	k.After(k.Between(f.pause/4, f.pause), f.run)
}

// tombstones returns the keys of the tombstones on the disk. It leaves out the configuration register,
// which is never collected.
func (n *node) tombstones() (keys []string) {
	for _, key := range slices.Sorted(maps.Keys(n.disk.cells)) {
		if c := n.disk.cells[key]; key != ringKey && !c.Value.Live {
			keys = append(keys, key)
		}
	}
	return keys
}

// collectTombstones collects all tombstones on this node. Occasionally it uses the owners of an older
// configuration, as if its scan had begun before a ring change.
func (n *node) collectTombstones() {
	var old []tombstone.Deletion
	for _, key := range n.tombstones() {
		old = append(old, tombstone.Deletion{Key: key, Accepted: n.disk.cells[key].Accepted})
	}
	if len(old) == 0 {
		return
	}
	by, k := n.placement, n.sim.kernel
	if chain := n.disk.chain; k.Chance(0.1) {
		by = n.sim.placementOf(chain[k.Rand.IntN(len(chain))])
	}
	n.spawn(0, func(p *process) { _, _ = tombstone.Forget(gcEnv{fenceEnv{p}}, by, old) })
}

// gcEnv is the environment in which tombstone.Forget runs on a node.
type gcEnv struct{ fenceEnv }

// throttle simulates the node's rate limits, which occasionally delay a request.
func (f gcEnv) throttle() {
	if k := f.node.sim.kernel; k.Chance(0.1) {
		f.wait(k.Between(0, 500*time.Millisecond), func(func()) {})
	}
}

func (f gcEnv) Forgettable(member ring.Node, of []tombstone.Deletion) (epoch uint64, yes []bool, err error) {
	f.throttle()
	err = f.request(member, func(to *node, reply func(func())) {
		at, votes := to.shard.Epoch(), make([]bool, len(of))
		to.applyThen(func(register.Now) {
			for i, t := range of {
				votes[i] = to.shard.Forgettable(at, t.Key, t.Accepted)
			}
		}, func() {
			if to.up {
				reply(func() { epoch, yes = at, votes })
			}
		})
	})
	return epoch, yes, err
}

func (f gcEnv) Send(member ring.Node, epoch uint64, keys []string) error {
	f.throttle()
	n := f.node
	cells, entries := n.cellsOf(keys), n.fenceTable()
	return f.request(member, func(to *node, reply func(func())) {
		to.learnFences(entries, nil)
		to.adopt(epoch, cells, func(int) { reply(func() {}) })
	})
}

func (f gcEnv) Drop(member ring.Node, epoch uint64, of []tombstone.Deletion) error {
	f.throttle()
	return f.request(member, func(to *node, reply func(func())) {
		to.callEach(len(of), func(i int, now register.Now, token uint64) {
			to.shard.Forget(now, token, epoch, of[i].Key, of[i].Accepted)
		}, func(forgotten int) {
			to.sim.stats.Forgotten += forgotten
			reply(func() {})
		})
	})
}

// callEach gives the shard count inputs that produce results. Once all results are in, it calls done with
// the number that succeeded, unless the node has crashed.
func (n *node) callEach(count int, input func(i int, now register.Now, token uint64), done func(succeeded int)) {
	left, succeeded := count, 0
	if count == 0 {
		done(0)
	}
	for i := range count {
		if !n.up {
			return // the disk has failed
		}
		n.call(func(now register.Now, token uint64) { input(i, now, token) }, func(res register.Result) {
			if res.Outcome == register.Done {
				succeeded++
			}
			if left--; left == 0 && n.up {
				done(succeeded)
			}
		})
	}
}
