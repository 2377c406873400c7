package health

import (
	"cmp"
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/core"
	"github.com/chord-plugin/chord-plugin/chord/ring"
	"github.com/chord-plugin/chord-plugin/gossip"
	"github.com/chord-plugin/chord-plugin/internal/backup/standby"
	"github.com/chord-plugin/chord-plugin/internal/problem"
	"github.com/chord-plugin/chord-plugin/mesh"
)

// Status reports the state of this node and its view of the ring. See ringadmin.Admin.
func (mon *Monitor) Status(ctx context.Context) (*ringadmin.Status, error) {
	s := mon.Health()
	if mon.core.Store == nil {
		return s, nil
	}
	if s.State != "failed" && mon.core.Store.Reading() < checkInterval { // counting would hang as well
		if stats, err := mon.core.Store.Stats(); err == nil {
			s.Keys, s.DiskBytes = stats.Cells, stats.DiskBytes
		}
		if keys, ok := mon.core.Store.CountKeys(ctx); ok {
			s.Keys, s.KeysExact = keys, true
		}
	}
	s.Repair = mon.repair.Status()
	return s, nil
}

// Health is Status without the fields that describe the store.
func (mon *Monitor) Health() *ringadmin.Status {
	reason, failed := mon.core.Readiness()
	s := &ringadmin.Status{
		Name: mon.core.Name, ID: mon.core.ID.String(), Version: mon.opts.Version, Role: string(mon.core.Role), Zone: mon.core.Zone, State: "serving", Reason: reason,
		UptimeSeconds: mon.core.Uptime().Seconds(), HTTPAddr: mon.currentHTTPAddr(), DataDir: mon.core.DataDir, RingName: mon.opts.RingName,
		GossipAddr: mon.core.Gossip.Self().GossipAddr, MeshAddr: mon.core.Mesh.Advertised(), PeersConnected: len(mon.core.Mesh.RoutingTable()),
	}
	st := mon.core.State()
	switch {
	case mon.core.Closed():
		s.State = "stopping"
	case failed != nil:
		s.State = "failed"
	case st == nil:
		s.State = "starting"
	case mon.core.DiskStalled():
		s.State, s.Reason = "stalled", core.StallReason
	}
	if st != nil && !st.Member && mon.core.Role == mesh.RoleMember && s.Reason == "" {
		s.Reason = "serving as a client until it has joined the ring"
		if mon.membership.Departing() {
			s.Reason = "no longer a member; serving as a client until the ring can do without it"
		} else if mon.membership.Leaving() {
			s.Reason = "has left the ring; serving as a client until it is stopped"
		}
	}
	if !mon.core.Gossip.KeysDiffer() { // The change would wait for members that may well be running.
		s.Change = mon.membership.WaitingFor()
	}
	if st != nil {
		conf := st.Placement.Configuration()
		s.RingID, s.Epoch, s.Level, s.Members = string(conf.RingID), conf.Epoch, conf.Level, len(conf.New.Members)
		live := mon.liveness(conf)
		for _, m := range conf.New.Members {
			if live.alive(m) && (m.ID != mon.core.ID || failed == nil) {
				s.Alive++
			}
		}
		s.Halted, s.Copies = halted(conf), zonedCopies(conf)
		s.Standby = standby.Parse(conf.Restoring)
		s.DroppedCount, s.DroppedKeys = mon.repair.Dropped(conf)
		if failed == nil {
			live.report(conf, s)
			if all := mon.unhealthy(conf, live); len(all) > 0 {
				s.Unhealthy = &all
			}
		}
		if s.State == "serving" {
			s.NotReady = mon.notReady(conf, live)
		}
	} else if s.State == "starting" && mon.core.Gossip.Self().Returning {
		s.Unhealthy = &[]ringadmin.MemberCondition{{Name: s.Name, Condition: string(core.Rejoining)}}
	}
	if failed == nil {
		problem.AddTo(s, mon.Problems(st))
	}
	s.ClockAhead = mon.clocks.ownSkewSeconds()
	space := mon.core.DiskSpace()
	s.DiskFree, s.DiskTotal = space.Free, space.Total
	return s
}

// notReady returns the value of ringadmin.Status.NotReady. Callers without a token see it.
func (mon *Monitor) notReady(conf *ring.Configuration, live liveness) string {
	switch {
	case conf.BeingForced(), halted(conf) && standby.Parse(conf.Restoring) == nil: // A standby is meant to be closed.
		return "the ring serves no keys at the moment"
	case !live.hasQuorum(conf):
		return "too few members answer this node"
	case mon.core.Role == mesh.RoleMember && !conf.Sides()[0].Has(mon.core.ID) && !mon.membership.Leaving(), !live.shouldGetCallers(ring.Member{ID: mon.core.ID}, conf):
		return "this member does not hold all of its copies yet"
	}
	if !mon.wasReady.Load() {
		if why := mon.membership.DelaysReadiness(conf, live.working); why != "" {
			return why
		}
		mon.wasReady.Store(true)
	}
	return mon.notReadyAsSibling(conf, live)
}

// HasQuorum returns the Quorum field of Status.
func (mon *Monitor) HasQuorum() bool {
	st := mon.core.State()
	if _, failed := mon.core.Readiness(); st == nil || failed != nil {
		return false
	}
	conf := st.Placement.Configuration()
	return mon.liveness(conf).hasQuorum(conf)
}

// Members lists the nodes that gossip knows, including clients. See ringadmin.Admin.
func (mon *Monitor) Members(ctx context.Context) ([]ringadmin.Member, error) {
	nodes := mon.core.Gossip.Members()
	var inRing map[ring.ID]string
	if st := mon.core.State(); st != nil {
		inRing = zonesByMember(st.Placement.Configuration().Sides()...)
	}
	members := make([]ringadmin.Member, len(nodes))
	for i, g := range nodes {
		members[i] = ringadmin.Member{
			Name: g.Name, ID: g.ID.String(), Role: g.Role, Zone: cmp.Or(g.Zone, inRing[g.ID]), State: g.State.String(),
			GossipAddr: g.GossipAddr, MeshAddr: g.MeshAddr, HTTPAddr: g.HTTPAddr, Version: g.Version,
		}
	}
	return members, nil
}

// memberStates holds each node's state according to gossip.
type memberStates map[ring.ID]gossip.State

func (mon *Monitor) gossipStates() memberStates {
	states := memberStates{}
	for _, g := range mon.core.Gossip.Members() {
		states[g.ID] = g.State
	}
	return states
}

func (s memberStates) of(id ring.ID) string {
	if state, ok := s[id]; ok {
		return state.String()
	}
	return "unknown"
}

// Statuses requests the status of every member and returns the replies by member ID. It omits members that
// do not answer in time or whose version does not support the request.
func (mon *Monitor) Statuses(ctx context.Context) (map[string]*ringadmin.Status, error) {
	return mon.askMembers(ctx, &StatusRequest{})
}

// Disks is like Statuses, but asks as StatusRequest.Disk describes.
func (mon *Monitor) Disks(ctx context.Context) (map[string]*ringadmin.Status, error) {
	return mon.askMembers(ctx, &StatusRequest{Disk: true})
}

// StatusRequest asks a member for its status.
type StatusRequest struct {
	// Disk asks for a new measurement of the disk instead of a count of the keys, and for a DiskBytes that counts only
	// the store.
	Disk bool `codec:",omitempty"`
}

func (mon *Monitor) onStatus(ctx context.Context, req *StatusRequest) (*ringadmin.Status, error) {
	if !req.Disk || mon.core.Store == nil || mon.core.Store.Reading() >= checkInterval { // measuring would hang as well
		return mon.Status(ctx)
	}
	mon.core.UpdateDiskSpace()
	s := mon.Health()
	own, err := mon.core.Store.OwnBytes()
	s.DiskBytes = own
	return s, err
}

func (mon *Monitor) askMembers(ctx context.Context, req *StatusRequest) (map[string]*ringadmin.Status, error) {
	st, err := mon.core.WaitReady(ctx, "")
	if err != nil {
		return nil, err
	}
	var ids []ring.ID
	for _, m := range st.Placement.Configuration().All() {
		if m.ID == mon.core.ID || mon.core.Peers.Usable(m.ID.Node()) || mon.core.Peers.Stalled(m.ID.Node()) {
			ids = append(ids, m.ID)
		}
	}
	all := map[string]*ringadmin.Status{}
	for id, s := range core.CallEach(ctx, ids, core.InspectTimeout, func(ctx context.Context, id ring.ID) (*ringadmin.Status, error) {
		return core.Call(ctx, mon.core, id.Node(), core.CallStatus, req, mon.onStatus)
	}) {
		all[id.String()] = s
	}
	return all, nil
}
