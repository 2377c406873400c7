package chord

import (
	"context"
	"slices"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// Status implements ringadmin.Admin.
func (n *Node) Status(ctx context.Context) (*ringadmin.Status, error) {
	return n.health.Status(ctx)
}

// Health returns the node's status without Keys, DiskBytes and Repair. It is cheap enough for frequent probes.
func (n *Node) Health() *ringadmin.Status { return n.health.Health() }

// HasQuorum returns the Quorum field of the node's status. Unlike Status, it does not access the disk.
func (n *Node) HasQuorum() bool { return n.health.HasQuorum() }

// Epoch returns the Epoch field of the node's status, which is 0 until the node serves.
func (n *Node) Epoch() uint64 {
	st := n.core.State()
	if st == nil {
		return 0
	}
	return st.Placement.Configuration().Epoch
}

// IsIndispensable reports whether some keys have no quorum without this node, even if all other members are up. That is so
// in a ring of one or two. During a ring change, it must also hold for the new members.
func (n *Node) IsIndispensable() bool {
	st := n.core.State()
	if st == nil {
		return false
	}
	self := []ring.Member{{ID: n.core.ID}}
	return !slices.ContainsFunc(st.Placement.Configuration().Sides(), func(s *ring.Side) bool { return s.Tolerates(self) })
}

// Members implements ringadmin.Admin.
func (n *Node) Members(ctx context.Context) ([]ringadmin.Member, error) {
	return n.health.Members(ctx)
}

// Locate implements ringadmin.Admin.
func (n *Node) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	return n.health.Locate(ctx, key)
}

// Statuses asks the ring's members for their status, and returns the answers by member ID. It omits members
// that do not answer promptly, or whose version does not support the request.
func (n *Node) Statuses(ctx context.Context) (map[string]*ringadmin.Status, error) {
	return n.health.Statuses(ctx)
}

// Ring implements ringadmin.Admin. During a ring change it asks the members for their progress.
func (n *Node) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	return n.health.Ring(ctx)
}

// SetHTTPAddr announces the address of this node's HTTP API to the other nodes.
func (n *Node) SetHTTPAddr(addr string) error {
	return n.health.SetHTTPAddr(addr)
}

// SetIntendedMembers changes Config.IntendedMembers.
func (n *Node) SetIntendedMembers(members int) {
	n.health.SetIntendedMembers(members)
}

// Leave implements ringadmin.Admin.
func (n *Node) Leave(ctx context.Context) error {
	return n.membership.Leave(ctx)
}

// Remove implements ringadmin.Admin.
func (n *Node) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	return n.membership.Remove(ctx, req)
}

// Verify implements ringadmin.Admin.
func (n *Node) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	return n.repair.Verify(ctx, q)
}

// Compact implements ringadmin.Compactor. It needs no quorum.
func (n *Node) Compact(ctx context.Context) (*ringadmin.CompactReport, error) {
	return n.gc.Compact(ctx)
}

// SetRates changes Config.SyncRate and Config.RepairRate, both in bytes per second, while the node runs.
func (n *Node) SetRates(sync, repair int) {
	n.membership.SetSyncRate(sync)
	if n.core.Store != nil {
		n.repair.SetRate(repair)
		n.gc.SetRate(repair)
	}
}
