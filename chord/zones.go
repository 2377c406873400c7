package chord

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

var (
	_ ringadmin.ZoneAdmin = (*Node)(nil)
	_ ringadmin.ZoneAdmin = (*Instance)(nil)
)

// Zones implements ringadmin.ZoneAdmin. It needs no quorum.
func (n *Node) Zones(ctx context.Context) (*ringadmin.ZoneReport, error) {
	return n.membership.Zones(ctx)
}

// ConfirmZones implements ringadmin.ZoneAdmin.
func (n *Node) ConfirmZones(ctx context.Context, id string) (epoch uint64, err error) {
	return n.membership.ConfirmZones(ctx, id)
}

// Zones implements ringadmin.ZoneAdmin.
func (i *Instance) Zones(ctx context.Context) (*ringadmin.ZoneReport, error) {
	return withNode(ctx, i, func(n *Node) (*ringadmin.ZoneReport, error) { return n.Zones(ctx) })
}

// ConfirmZones implements ringadmin.ZoneAdmin.
func (i *Instance) ConfirmZones(ctx context.Context, id string) (epoch uint64, err error) {
	return withNode(ctx, i, func(n *Node) (uint64, error) { return n.ConfirmZones(ctx, id) })
}
