package httpapi

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

var _ ringadmin.ZoneAdmin = (*Client)(nil)

// Zones describes the ring's zones and the pending changes to them, from /v1/ring/zones.
func (c *Client) Zones(ctx context.Context) (*ringadmin.ZoneReport, error) {
	var report ringadmin.ZoneReport
	if err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/ring/zones"}, &report); err != nil {
		return nil, err
	}
	return &report, nil
}

// ConfirmZones lets a change proceed although it lowers the number of copies, with POST
// /v1/ring/zones/confirm; see ringadmin.ZoneAdmin.
func (c *Client) ConfirmZones(ctx context.Context, id string) (epoch uint64, err error) {
	var got wire.ZoneConfirmed
	err = c.exchangeJSON(ctx, call{method: http.MethodPost, path: "/v1/ring/zones/confirm", advice: adviceRing}, wire.ZoneConfirmation{ID: id}, &got)
	return got.Epoch, err
}
