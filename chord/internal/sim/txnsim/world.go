package txnsim

import (
	"math/rand/v2"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/register"
	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/internal/sim/scheduler"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

const members = 3

// world holds the linearizable registers and the nodes.
type world struct {
	scheduler.Kernel
	cfg    txn.Config
	faulty bool // calls can be late, lost or indeterminate, and processes crash
	// indeterminateRate is the fraction of changes that are indeterminate when faulty is not set.
	indeterminateRate float64
	// rarity divides the probability that a call is late, lost or indeterminate. It is 1 in short runs.
	rarity float64
	// voting is set if the members can vote.
	// fetching is set if they do not own every key.
	voting, fetching bool

	crashRate float64 // probability that a process crashes during a call

	values map[string]register.Value
	// previous holds the value of each key before its last change.
	previous map[string]register.Value
	// last is the highest stamp that each key has had, and deletedAt is when its tombstone last changed.
	last      map[string]uint64
	deletedAt map[string]time.Duration
	// members hold the copies that listings read. copies is the number of owners per key.
	members []*member
	copies  int
	// downZone is the zone whose members are down, if any.
	downZone string
	// primary is the member that expires each key. It can change with each ring change, which increments
	// epoch.
	primary map[string]int
	epoch   int
	// fences holds the tokens that have been raised, by lock.
	fences map[string][]uint64

	nodes []*node
	stats Stats
	// acting is the port that makes the current change, or nil. changedBy, if set, is called for each
	// change.
	acting    *port
	changedBy func(e *port, key string, c *register.Change, cur, next *register.Value)
}

// node is a node that coordinates transactions.
type node struct {
	number  int
	skew    uint64 // how far its clock is ahead, in microseconds
	lastID  uint64
	c       *txn.Coordinator
	sweeper *txn.Sweeper
	owner   *owner // only in runs with sessions
}

// Stats counts what happened in a run.
type Stats struct {
	Operations, Unknown, Conflicts, Unavailable, Failed, Commits, Lists, Crashes, IndeterminateCalls, Orphans, Nudges, Pushes, Revalidations, Undecided int
	Sessions, Expired, Locks, Released, ExpiredKeys                                                                                                     int
	Fences, Fenced, Refused, RingChanges                                                                                                                int
	// ZoneOutages counts the outages of a zone, and OutageScans the pages that listings gathered during one.
	ZoneOutages, OutageScans int
	// Votes counts the votes that committed a transaction, and LostVotes the others.
	Votes, LostVotes int
}

// Add adds the counters of o to s.
func (s *Stats) Add(o Stats) {
	s.Operations += o.Operations
	s.Unknown += o.Unknown
	s.Conflicts += o.Conflicts
	s.Unavailable += o.Unavailable
	s.Failed += o.Failed
	s.Commits += o.Commits
	s.Lists += o.Lists
	s.Crashes += o.Crashes
	s.IndeterminateCalls += o.IndeterminateCalls
	s.Orphans += o.Orphans
	s.Nudges += o.Nudges
	s.Pushes += o.Pushes
	s.Revalidations += o.Revalidations
	s.Undecided += o.Undecided
	s.Sessions += o.Sessions
	s.Expired += o.Expired
	s.Locks += o.Locks
	s.Released += o.Released
	s.ExpiredKeys += o.ExpiredKeys
	s.Fences += o.Fences
	s.Fenced += o.Fenced
	s.Refused += o.Refused
	s.RingChanges += o.RingChanges
	s.ZoneOutages += o.ZoneOutages
	s.OutageScans += o.OutageScans
	s.Votes += o.Votes
	s.LostVotes += o.LostVotes
}

// run runs events until limit, or until done returns true.
func (w *world) run(limit time.Duration, done func() bool) {
	for !done() && w.Step(limit) {
	}
}

func newWorld(seed uint64) *world {
	w := &world{
		Kernel: scheduler.Kernel{Rand: rand.New(rand.NewPCG(seed, 7))}, rarity: 1, values: map[string]register.Value{}, previous: map[string]register.Value{},
		last: map[string]uint64{}, deletedAt: map[string]time.Duration{}, primary: map[string]int{}, fences: map[string][]uint64{},
	}
	w.cfg = txn.Config{
		Timeout: w.Between(100*time.Millisecond, 800*time.Millisecond), Life: 3 * time.Second, Memory: w.Between(500*time.Millisecond, 1500*time.Millisecond),
		Moment: w.Between(1*time.Millisecond, 40*time.Millisecond), Pause: time.Millisecond,
	}
	if w.Chance(0.5) {
		w.cfg.Named = 1 // store each key name separately from the status
	}
	for n := range members {
		w.members = append(w.members, newMember(n, ""))
		w.nodes = append(w.nodes, &node{number: n, skew: uint64(w.Between(0, 3*time.Minute) / time.Microsecond)})
		w.restart(n)
	}
	if w.copies = 1; w.Chance(0.3) {
		w.copies = members
	}
	w.After(0, w.collectTombstones)
	return w
}

// restart discards a node's in-memory state.
func (w *world) restart(n int) {
	c, err := txn.New(w.cfg)
	if err != nil {
		panic(err)
	}
	w.nodes[n].c, w.nodes[n].sweeper = c, txn.NewSweeper(c)
	if o := w.nodes[n].owner; o != nil {
		o.restart()
	}
}

// collectTombstones periodically removes the tombstones that have reached the registers' retention time.
func (w *world) collectTombstones() {
	for key := range w.values {
		// Real registers also keep tombstones for longer than any lock delay.
		if v := w.values[key]; v.IsTombstone() && w.Now-w.deletedAt[key] > w.cfg.Memory && !w.sessionExists(v.Session) {
			delete(w.values, key)
			for _, m := range w.members {
				delete(m.cells, key)
				if key[0] == 0 { // a cached listing must still learn of the deletion of a host's key
					delete(m.changed, key)
				}
			}
		}
	}
	w.After(20*time.Millisecond, w.collectTombstones)
}

func (w *world) sessionExists(session string) bool {
	v := w.values[register.SessionKey(session)]
	s, err := register.SessionOf(&v)
	return err == nil && s.State != register.SessionGone
}

// stamp returns a timestamp for a change of key, from the clock of n.
func (w *world) stamp(n *node, key string) uint64 {
	s := max(uint64(w.Now/time.Microsecond)+n.skew, w.last[key]+1)
	w.last[key] = s
	return s
}

// change applies a change to a register, as an owner of the key does.
func (w *world) change(n *node, key string, c register.Change) register.Result {
	if w.outdated(c.Fences) {
		w.stats.Refused++
		return register.Result{Outcome: register.Fenced}
	}
	cur := w.values[key]
	stamp := w.stamp(n, key)
	ballot := register.Ballot{Time: stamp, Node: ring.Node(n.number + 1)}
	next, changed, res := c.Apply(cur, register.Past{Write: ballot, Op: ballot})
	w.count(&c, &cur, changed)
	if changed {
		w.store(w.acting, key, &c, next)
	}
	return res
}

// store makes next the value of a key. It is the result of the change c, which the port e made.
func (w *world) store(e *port, key string, c *register.Change, next register.Value) {
	cur := w.values[key]
	next.Lineage = next.Lineage[:min(len(next.Lineage), 16)] // snapshots need the recent lineage
	if next.IsTombstone() {
		w.deletedAt[key] = w.Now
	}
	w.values[key], w.previous[key] = next, cur
	w.replicate(key, next)
	if w.changedBy != nil {
		w.changedBy(e, key, c, &cur, &next)
	}
	if _, ok := w.primary[key]; !ok {
		w.primary[key] = w.Rand.IntN(members)
	}
}

// count updates the statistics for a change.
func (w *world) count(c *register.Change, cur *register.Value, changed bool) {
	switch {
	case c.Kind == register.Commit && !changed && w.statusAt(cur).State == register.Pending:
		w.stats.Revalidations++
	case !changed:
	case c.Kind == register.Nudge:
		w.stats.Nudges++
	case c.Kind == register.Commit:
		w.stats.Commits++
	case c.Kind == register.Abort:
		w.stats.Pushes++
	case c.Kind == register.Resolve && !c.Over.Committed:
		if status := w.values[c.Over.Txn.Key()]; !status.Live {
			w.stats.Orphans++
		}
	}
}

func (w *world) statusAt(v *register.Value) register.Status {
	s, err := register.StatusOf(v)
	if err != nil {
		panic(err)
	}
	return s
}
