package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/membership"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/internal/problem"
)

// Ring describes the ring and its members. During a ring change it also asks the members for their
// progress. See ringadmin.Admin.
func (mon *Monitor) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	st, err := mon.core.WaitReady(ctx, "")
	if err != nil {
		return nil, err
	}
	conf := st.Placement.Configuration()
	r := &ringadmin.Ring{RingID: string(conf.RingID), Epoch: conf.Epoch, Joint: conf.Joint(), Replicas: conf.New.Replicas, Level: conf.Level, Upgrade: mon.membership.UpgradeBlockers(conf), Change: mon.membership.WaitingFor()}
	if r.Upgrade == "" && conf.Level < mon.core.Level {
		r.Upgrade = fmt.Sprintf("level %d follows shortly, unless another member sets max_ring_level", conf.Level+1)
	}
	r.Copies = zonedCopies(conf)
	zones, former := zonesByMember(conf.Sides()...), map[ring.ID]string{}
	if conf.Joint() {
		former = zonesByMember(conf.Old)
	}
	states, addrs := mon.gossipStates(), mon.meshAddrs()
	share := map[ring.ID]float64{}
	for i, part := range st.Placement.Shares() {
		share[conf.New.Members[i].ID] = part
	}
	var replies map[ring.ID]*membership.ProgressReply
	if conf.Joint() {
		replies = mon.membership.RequestProgress(ctx, conf, nil)
	}
	for _, m := range conf.All() {
		member := ringadmin.RingMember{Name: m.Name, ID: m.ID.String(), Zone: zones[m.ID], State: states.of(m.ID), Addr: cmp.Or(addrs[m.ID], m.Addr), Tokens: m.Tokens, Share: share[m.ID]}
		switch {
		case !conf.New.Has(m.ID):
			member.Change = "leaves"
		case conf.Joint() && !conf.Old.Has(m.ID):
			member.Change = "joins"
		case former[m.ID] != member.Zone:
			member.FormerZone = former[m.ID]
		}
		if reply := replies[m.ID]; reply != nil && reply.Epoch >= conf.Epoch && member.Change != "leaves" {
			member.Synced = reply.Synced || reply.Epoch > conf.Epoch
			member.Sync = &reply.Sync
		}
		member.DownSeconds = mon.membership.Downtime(m.ID).Seconds()
		if member.DownSeconds > 0 && member.Change == "" && !mon.membership.InMemory(m.ID) {
			member.ReapSeconds = mon.membership.ReapAfter(conf).Seconds()
		}
		r.Members = append(r.Members, member)
	}
	slices.SortFunc(r.Members, func(a, b ringadmin.RingMember) int { return strings.Compare(a.ID, b.ID) })
	return r, nil
}

// meshAddrs returns the members' current mesh addresses according to gossip. The configuration has only the
// addresses that they had when they joined.
func (mon *Monitor) meshAddrs() map[ring.ID]string {
	addrs := map[ring.ID]string{}
	for _, g := range mon.core.Gossip.Members() {
		addrs[g.ID] = g.MeshAddr
	}
	addrs[mon.core.ID] = mon.core.Mesh.Advertised()
	return addrs
}

// levelWarnings reports a max_ring_level that holds the ring back, or that came too late.
func (mon *Monitor) levelWarnings(conf *ring.Configuration) []problem.Problem {
	switch held := mon.core.HeldLevel; {
	case held > 0 && held < conf.Level:
		return []problem.Problem{problem.RingLevelPassed.New("max_ring_level is %d, but the ring has already reached "+
			"level %d, and needs %s. Remove the setting", held, conf.Level, ring.VersionsFor(conf.Level))}
	case held == conf.Level && held < mon.core.Level:
		return []problem.Problem{problem.RingLevelHeld.New("%s", mon.membership.UpgradeBlockers(conf))}
	}
	return nil
}
