package chord

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/chord/internal/health"
)

// Status implements ringadmin.Admin.
func (i *Instance) Status(ctx context.Context) (*ringadmin.Status, error) {
	return i.Node().Status(ctx)
}

// Health calls [Node.Health].
func (i *Instance) Health() *ringadmin.Status { return i.Node().Health() }

// HasQuorum calls [Node.HasQuorum].
func (i *Instance) HasQuorum() bool { return i.Node().HasQuorum() }

// IsIndispensable calls [Node.IsIndispensable].
func (i *Instance) IsIndispensable() bool { return i.Node().IsIndispensable() }

// Epoch calls [Node.Epoch].
func (i *Instance) Epoch() uint64 { return i.Node().Epoch() }

// Statuses returns the status of each member that answers; see [Node.Statuses].
func (i *Instance) Statuses(ctx context.Context) (map[string]*ringadmin.Status, error) {
	return withNode(ctx, i, func(n *Node) (map[string]*ringadmin.Status, error) { return n.Statuses(ctx) })
}

// Members implements ringadmin.Admin.
func (i *Instance) Members(ctx context.Context) ([]ringadmin.Member, error) {
	return i.Node().Members(ctx)
}

// Ring implements ringadmin.Admin.
func (i *Instance) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.Ring, error) { return n.Ring(ctx) })
}

// Locate implements ringadmin.Admin.
func (i *Instance) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.Location, error) { return n.Locate(ctx, key) })
}

// Remove implements ringadmin.Admin.
func (i *Instance) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.RemoveReport, error) { return n.Remove(ctx, req) })
}

// Verify implements ringadmin.Admin.
func (i *Instance) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.VerifyPage, error) { return n.Verify(ctx, q) })
}

// Compact implements ringadmin.Compactor.
func (i *Instance) Compact(ctx context.Context) (*ringadmin.CompactReport, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.CompactReport, error) { return n.Compact(ctx) })
}

// SetRates calls [Node.SetRates]. The rates also apply to replacement nodes.
func (i *Instance) SetRates(sync, repair int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.cfg.SyncRate, i.cfg.RepairRate = sync, repair
	i.node.SetRates(sync, repair)
}

// SetIntendedMembers calls [Node.SetIntendedMembers]. The number also applies to replacement nodes.
func (i *Instance) SetIntendedMembers(members int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if members < 0 || members >= health.MinTolerantMembers {
		members = 0 // It has the same effect, and a replacement node would reject the number.
	}
	i.cfg.IntendedMembers = members
	i.node.SetIntendedMembers(members)
}

// SetSiblings names the members, including this one, that an orchestrator runs behind one address and restarts
// whenever all are ready, such as the pods of a StatefulSet. The first must take part in every bootstrap.
//
// A sibling is not ready if the ring could spare a member only thanks to a relay, or if other siblings are in an
// earlier ring. The names apply only to the current node, so set them periodically.
func (i *Instance) SetSiblings(names []string) { i.Node().health.SetSiblings(names) }
