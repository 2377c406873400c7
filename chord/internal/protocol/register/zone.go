package register

import (
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// When a zone is cut off, all of its members fall silent at once, and the failure detector needs a second
// or more to report them. A node that found them one by one would wait for a timeout at each. The first
// timeout therefore makes a shard suspect the whole zone. Usually only one member has failed. The first
// reply from another one then ends the suspicion, so that all nodes agree on the proposers again.

// silentZone is the zone of the last proposer that did not answer. There is only one, because a ring
// survives the loss of only one.
type silentZone struct {
	members []ring.Node
	until   time.Duration
}

// suspectZoneOf suspects the zone of a member for Config.Avoid, unless it has none or this node is a member
// in the same zone.
func (sel *ownerSelector) suspectZoneOf(node ring.Node) {
	members := zoneMembers(sel.placement.Configuration(), node)
	if len(members) > 0 && !slices.Contains(members, sel.cfg.Self) {
		sel.silent = silentZone{members: members, until: sel.now.Mono + sel.cfg.Avoid}
	}
}

// inSilentZone reports whether a node is in the zone that is currently suspected.
func (sel *ownerSelector) inSilentZone(node ring.Node) bool {
	return sel.silent.until > sel.now.Mono && slices.Contains(sel.silent.members, node)
}

// silentOwners returns the set of owners that are in the suspected zone.
func (sel *ownerSelector) silentOwners(g *ring.Group) (set uint16) {
	for i, o := range g.Owners() {
		if sel.inSilentZone(o) {
			set |= 1 << i
		}
	}
	return set
}

// neighborsOf returns the other members of a member's zone.
func neighborsOf(conf *ring.Configuration, node ring.Node) []ring.Node {
	return slices.DeleteFunc(zoneMembers(conf, node), func(m ring.Node) bool { return m == node })
}

// zoneMembers returns the members of a node's zone, or nil if it has none or is not a member.
func zoneMembers(conf *ring.Configuration, node ring.Node) (members []ring.Node) {
	if !conf.New.HasZones() {
		return nil
	}
	all := conf.All()
	i := slices.IndexFunc(all, func(m ring.Member) bool { return m.ID.Node() == node })
	if i < 0 || all[i].Zone == "" {
		return nil
	}
	for _, m := range all {
		if m.Zone == all[i].Zone {
			members = append(members, m.ID.Node())
		}
	}
	return members
}
