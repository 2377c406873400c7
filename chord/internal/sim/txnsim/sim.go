package txnsim

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
)

// Options configures a run.
type Options struct {
	// Seed determines every random choice.
	Seed uint64
	// Duration is how long clients and faults run, in simulated time.
	Duration time.Duration
	// Zones spreads the members that listings read over three zones, of which one is down most of the time.
	Zones bool
}

func newRun(seed uint64, duration time.Duration) *run {
	return &run{world: newWorld(seed), until: duration, minTimeout: 50 * time.Millisecond, version: map[string]version{}, indexes: map[string]map[uint64]int{}}
}

// start returns a new run with the given options.
func start(o Options) *run {
	r := newRun(o.Seed, o.Duration)
	r.voting, r.fetching = votesIn(o.Seed), o.Seed%3 == 0
	if o.Zones {
		r.spreadOverZones(layouts[o.Seed%uint64(len(layouts))])
	}
	return r
}

// clients runs n clients that call work until the run ends, and then runs the final checks.
func (r *run) clients(n int, work func(e *port, o **operation) error) error {
	r.work = work
	for c := range n {
		r.active++
		r.client(c)
	}
	for _, n := range r.nodes {
		r.sweep(n)
	}
	return r.finalChecks()
}

// Run runs clients on a few keys under every fault. It returns an error if the history is not strictly
// serializable or a final check fails.
func Run(o Options) (Stats, error) {
	r := start(o)
	defer r.close()
	r.faulty, r.crashRate = true, []float64{0, 0.004, 0.02}[r.Rand.IntN(3)]
	r.keys = []string{"a/1", "b/1", "a/2", "b/2"}[:2+r.Rand.IntN(3)]
	if err := r.clients(3+r.Rand.IntN(3), r.randomOp); err != nil {
		return r.stats, err
	}
	decided, err := checkHistory(r.history)
	if !decided {
		r.stats.Undecided++
	}
	return r.stats, err
}

// close kills the remaining processes.
func (r *run) close() {
	for _, p := range r.processes {
		p.onDeath = func() {}
		p.kill()
	}
}

// sweep runs transaction recovery on a node periodically.
func (r *run) sweep(n *node) {
	r.After(r.Between(0, r.cfg.Timeout/4), func() {
		p := r.process(func() { r.sweep(n) })
		r.processes = append(r.processes, p)
		e := &port{w: r.world, p: p, n: n, deadline: r.Now + backgroundTimeout}
		p.Spawn(func() { _ = n.sweeper.SweepFound(e, r.statuses(), backgroundTimeout); n.sweeper.EndPass() }, func() { r.sweep(n) })
	})
}

// statuses returns the transaction statuses and their parts, sorted by key.
func (r *run) statuses() (all []txn.Found) {
	for key := range r.values {
		if key[0] != 0 {
			continue // a host's key
		}
		v := r.values[key]
		if f, ok := txn.FoundAt(key, &v); ok {
			all = append(all, f)
		}
	}
	slices.SortFunc(all, func(a, b txn.Found) int { return strings.Compare(a.Key, b.Key) })
	return all
}

// finalChecks stops the faults and checks that everything ends. Clients must finish within their deadlines.
// Soon afterward every status must be gone, and so must the intent of every key that is read.
func (r *run) finalChecks() error {
	r.run(r.until, func() bool { return r.err != nil })
	r.faulty = false
	r.run(r.until+r.minTimeout+4*time.Second, func() bool { return r.err != nil || r.active == 0 })
	if r.err != nil {
		return r.err
	}
	if r.active > 0 {
		return fmt.Errorf("%d clients have not ended", r.active)
	}
	r.run(max(r.Now, r.until+4*maxDelay)+2*r.cfg.Timeout+backgroundTimeout, func() bool { return false })
	for _, f := range r.statuses() {
		v := r.values[f.Key]
		return fmt.Errorf("status %q still exists: %+v", f.Key, r.statusAt(&v))
	}
	if r.checkIdle != nil {
		if err := r.checkIdle(); err != nil {
			return err
		}
	}
	if err := r.checkListsWithoutZone(); err != nil {
		return err
	}
	for _, key := range r.keys {
		p := r.process(func() {})
		r.processes = append(r.processes, p)
		e := &port{w: r.world, p: p, n: r.nodes[0], deadline: r.Now + time.Second}
		var err error
		p.Spawn(func() { _, err = e.n.c.Read(e, key) }, func() {})
		r.run(r.Now+time.Second, func() bool { return p.Done() })
		if err != nil || !p.Done() {
			return fmt.Errorf("final read of key %q: %v", key, err)
		}
		if in := r.values[key].Intent; in != nil {
			return fmt.Errorf("key %q still has the intent %+v", key, in)
		}
	}
	return r.err
}
