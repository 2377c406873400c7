package ringsim

import (
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/restart"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// restartTimeouts are short, so that a run covers many restarts.
var restartTimeouts = restart.Timeouts{Interval: 20 * time.Millisecond, IdleInterval: 100 * time.Millisecond, OpenEarlyAfter: 200 * time.Millisecond, OpenAfter: 500 * time.Millisecond, AskTimeout: time.Second}

// backup is a copy of a member's disk, made while the member was running.
type backup struct {
	of   ring.ID
	disk *disk
}

// clone copies the durable state.
func (d *disk) clone() *disk {
	return &disk{
		node: d.node, cells: maps.Clone(d.cells), mark: d.mark, fences: maps.Clone(d.fences), votes: maps.Clone(d.votes), chain: slices.Clone(d.chain), copied: d.copied, starts: d.starts, had: d.had,
		log: d.log.clone(),
	}
}

// staleDisk describes a member that was started from an old copy of its disk.
type staleDisk struct {
	marks uint64
	// witnesses maps each node that knew of a newer state than the disk holds to that node's incarnation.
	witnesses map[*node]int
}

// backUp copies the disk of a random member.
func (f *faults) backUp() {
	if n := f.sim.nodes[f.sim.kernel.Rand.IntN(len(f.sim.nodes))]; n.up && n.disk != nil && n.stale == nil {
		n.backup = &backup{n.full, n.disk.clone()}
	}
}

// restoreBackup replaces the disk of a stopped member with its backup. The ring should reject that member,
// so this happens only if the ring tolerates its loss.
func (f *faults) restoreBackup(n *node) {
	s := f.sim
	if n.disk == nil || n.dead() || n.stale != nil || n.backup == nil || n.backup.of != n.full || s.spareDisks == 0 || !s.chainSurvivesWithout(n) {
		return
	}
	for _, c := range s.proposed {
		if !s.tolerates(c, n) {
			return
		}
	}
	s.spareDisks--
	s.stats.StaleDisks++
	if n.disk = n.backup.disk; s.kernel.Chance(0.3) { // the whole machine was restored, and its network comes up late
		n.onlineAt = s.kernel.Now + s.kernel.Between(0, 2*time.Second)
	}
	n.stale = &staleDisk{marks: n.disk.mark.HighWater, witnesses: map[*node]int{}}
	for _, m := range s.nodes {
		if seen := m.seen[n.full]; m.up && seen != nil && (seen.Last.Boot > n.disk.starts || seen.Marks > n.stale.marks) {
			n.stale.witnesses[m] = m.boot
		}
	}
}

// rejoin starts the stale-disk checks of package restart on a member that has just started.
func (n *node) rejoin() {
	if n.disk.starts++; n.disk.had == (restart.DirState{}) {
		n.disk.had = restart.DirState{Boot: n.disk.starts, Marks: n.disk.mark.HighWater}
	}
	n.incarnation = restart.Incarnation{Boot: n.disk.starts, Started: uint64(n.sim.kernel.Now)}
	n.seen = map[ring.ID]*restart.Seen{}
	start := &restart.Restart{Self: n.full, Incarnation: n.incarnation, Marks: n.disk.had.Marks, Timeouts: restartTimeouts}
	if n.admitted = n.disk.starts == 1; n.admitted {
		n.disk.had = restart.DirState{}
		start.MarkRejoined()
	} else {
		n.spawn(time.Hour, func(p *process) { _ = start.Rejoin(rejoinEnv{fenceEnv{p}}) })
	}
	n.spawn(time.Hour, func(p *process) { start.AnnounceMarks(rejoinEnv{fenceEnv{p}}, 200*time.Millisecond) })
	n.spawn(time.Hour, func(p *process) {
		for {
			n.gossip()
			p.wait(n.sim.kernel.Between(50*time.Millisecond, 300*time.Millisecond), func(func()) {})
		}
	})
}

// gossip announces the node's incarnation to the other members, once the node is admitted.
func (n *node) gossip() {
	if !n.admitted {
		return
	}
	id, incarnation := n.full, n.incarnation
	for _, m := range n.sim.nodes {
		if m != n && m.disk != nil {
			n.sim.network.reach(n.id, m.id, false, func(to *node) { to.seenOf(id).RecordIncarnation(incarnation) })
		}
	}
}

func (n *node) seenOf(id ring.ID) *restart.Seen {
	if n.seen[id] == nil {
		n.seen[id] = &restart.Seen{}
	}
	return n.seen[id]
}

// rejoinEnv is the environment in which the procedures of package restart run on a member.
type rejoinEnv struct{ fenceEnv }

var (
	_ restart.Member    = rejoinEnv{}
	_ restart.Announcer = rejoinEnv{}
)

func (r rejoinEnv) Now() time.Duration { return r.node.sim.kernel.Now }

func (r rejoinEnv) Configuration() *ring.Configuration { return r.node.conf() }

func (r rejoinEnv) Alive() (ids []ring.ID) {
	up := reconfigEnv(r).Alive()
	for _, m := range r.node.sim.nodes {
		if _, member := r.node.conf().Member(m.full); m != r.node && member && up[m.full] {
			ids = append(ids, m.full)
		}
	}
	return ids
}

func (r rejoinEnv) DirState() restart.DirState { return r.node.disk.had }

func (r rejoinEnv) Ask(members []ring.ID) (map[ring.ID]restart.Seen, error) {
	return r.Announce(members, 0), nil
}

func (r rejoinEnv) Announce(members []ring.ID, marks uint64) map[ring.ID]restart.Seen {
	s, caller, self := r.node.sim, r.node.id, r.node.full
	answers := map[ring.ID]restart.Seen{}
	if len(members) == 0 {
		return answers
	}
	over := false
	r.wait(s.kernel.Between(20*time.Millisecond, 100*time.Millisecond), func(done func()) {
		for _, id := range members {
			s.network.reach(caller, id.Node(), false, func(to *node) {
				seen := *to.seenOf(self)
				to.seenOf(self).RecordMarks(marks)
				s.network.reach(to.id, caller, false, func(*node) {
					if _, known := answers[id]; over || known {
						return // late or duplicate reply
					}
					if answers[id] = seen; len(answers) == len(members) {
						done()
					}
				})
			})
		}
	})
	over = true
	return answers
}

func (r rejoinEnv) Marks() uint64 { return r.node.disk.mark.HighWater }

// Connections identifies each connection by the peer's incarnation, since a restart replaces it.
func (r rejoinEnv) Connections() map[ring.ID]any {
	conns := map[ring.ID]any{}
	for _, m := range r.node.sim.nodes {
		if m != r.node && m.disk != nil && m.up {
			conns[m.full] = m.boot
		}
	}
	return conns
}

func (r rejoinEnv) Replaced(by ring.ID, boot uint64) {
	r.node.sim.violate("node %s is told by %s of its incarnation %d, but is incarnation %d", r.node.name, by, boot, r.node.incarnation.Boot)
}

// Rejected checks that only a stale disk is rejected, and stops the member.
func (r rejoinEnv) Rejected(by ring.ID, why *restart.StaleError) error {
	n := r.node
	if n.stale == nil {
		n.sim.violate("node %s was rejected although its disk is current; %s reported: %v", n.name, by, why)
	} else {
		n.sim.stats.StaleDetected++
	}
	n.stopStale()
	return errDeadline
}

// detectionTime is how long failure detectors take to report a member that has stopped.
const detectionTime = time.Second

// stopStale destroys a member with a stale disk. If the faults have ended, heal has announced it as up, and
// nothing else would correct that.
func (n *node) stopStale() {
	if s := n.sim; s.healed {
		s.kernel.After(detectionTime, s.announceReachability)
	}
	n.destroy()
}

// destroy stops a member permanently.
func (n *node) destroy() {
	n.disk.broken = true
	n.crash()
}

func (r rejoinEnv) Open() error { return nil }

// Admit checks that a stale disk is not admitted if every set of members that can admit it contains a
// witness of the newer state. With too few witnesses the protocol cannot detect the stale disk, so the
// simulation stops the member.
func (r rejoinEnv) Admit() error {
	n := r.node
	if n.stale != nil {
		unaware := func(id ring.ID) bool {
			o := n.sim.network.nodes[id.Node()]
			return o == nil || o.boot != n.stale.witnesses[o]
		}
		if restart.Enough(n.conf(), n.full, unaware) {
			n.stopStale()
			return errDeadline
		}
		n.sim.violate("node %s was admitted with a stale disk, although too few of its peers were unaware of a newer state", n.name)
	}
	n.disk.had = restart.DirState{}
	n.admitted = true
	n.gossip()
	return nil
}
