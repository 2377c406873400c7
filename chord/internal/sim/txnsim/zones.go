package txnsim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/internal/protocol/txn"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// layouts lists the zone of each member in a run with zones. Consecutive seeds use consecutive layouts.
var layouts = [...]string{"aaabbbccc", "aaaaabbcc", "aabbc", "aaabc", "aaaabbbbc", "aabc", "aabbcc"}

// spreadOverZones replaces the members with those of a layout, and starts to fail one zone after another.
func (r *run) spreadOverZones(layout string) {
	r.members, r.copies = nil, []int{3, 5, 5}[r.Rand.IntN(3)]
	for i, zone := range layout {
		r.members = append(r.members, newMember(i, string(zone)))
	}
	r.failZone()
}

// zoned reports whether the members have zones.
func (w *world) zoned() bool { return w.members[0].zone != "" }

// randomZone returns the zone of a random member.
func (w *world) randomZone() string { return w.members[w.Rand.IntN(len(w.members))].zone }

// failZone ends the current outage, and usually begins another. The zone that returns still lacks the
// changes that it missed, so the next outage may leave a key's latest value on a single member. The last
// outage never ends.
func (r *run) failZone() {
	if back := r.downZone; back != "" {
		r.After(r.Between(0, time.Second), func() { r.repair(back) })
	}
	r.downZone = ""
	last := r.Now >= r.until
	if last || r.Chance(0.7) {
		r.downZone = r.randomZone()
		r.stats.ZoneOutages++
	}
	if !last {
		r.After(min(r.Between(50*time.Millisecond, time.Second), r.until-r.Now), r.failZone)
	}
}

// repair brings the members of a zone up to date, as anti-entropy does.
func (w *world) repair(zone string) {
	for _, key := range slices.Sorted(maps.Keys(w.values)) {
		for _, m := range w.members {
			if m.zone == zone && !w.down(m) {
				m.take(key, w.values[key])
			}
		}
	}
}

// down reports whether a member is in the zone that has failed.
func (w *world) down(m *member) bool { return w.downZone != "" && m.zone == w.downZone }

// reachable returns the member with the given ID, or nil if it is down.
func (w *world) reachable(id ring.Node) *member {
	for _, m := range w.members {
		if m.id.Node() == id && !w.down(m) {
			return m
		}
	}
	return nil
}

// checkListsWithoutZone checks that every node can list the keys during the last outage.
func (r *run) checkListsWithoutZone() error {
	if !r.zoned() {
		return nil
	}
	for _, n := range r.nodes {
		const timeout = 5 * time.Second
		e, err := r.spawnPort(timeout), errNoQuorum
		e.n = n
		e.p.Spawn(func() { _, err = n.c.Snapshot(e, txn.Range{Prefix: "a/", Values: true}) }, func() {})
		if r.run(r.Now+timeout, e.p.Done); err != nil {
			return fmt.Errorf("a listing at node %d without zone %s: %w", n.number, r.downZone, err)
		}
	}
	return nil
}
