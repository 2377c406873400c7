package httpapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// Status describes the agent, from /v1/agent/self.
func (c *Client) Status(ctx context.Context) (*ringadmin.Status, error) {
	var self wire.AgentSelf
	if err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/agent/self"}, &self); err != nil {
		return nil, err
	}
	if self.Chord == nil {
		return nil, backend.Errorf(backend.Internal, "", "%s is not a chord-plugin agent; check "+addrSettings, c.describeAddr())
	}
	return self.Chord, nil
}

// Members lists the nodes that the agent knows, from /v1/agent/members.
func (c *Client) Members(ctx context.Context) ([]ringadmin.Member, error) {
	var members []wire.AgentMember
	if err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/agent/members"}, &members); err != nil {
		return nil, err
	}
	out := make([]ringadmin.Member, len(members))
	for i, m := range members {
		out[i] = m.ToBackend()
	}
	return out, nil
}

// Ring describes the ring as the agent knows it, from /v1/ring.
func (c *Client) Ring(ctx context.Context) (*ringadmin.Ring, error) {
	var ring ringadmin.Ring
	if err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/ring"}, &ring); err != nil {
		return nil, err
	}
	return &ring, nil
}

// Locate returns the owners of a key, from /v1/ring/locate/KEY.
func (c *Client) Locate(ctx context.Context, key string) (*ringadmin.Location, error) {
	var location ringadmin.Location
	if err := c.fetchJSON(ctx, keyCall(http.MethodGet, "/v1/ring/locate/", key), &location); err != nil {
		return nil, err
	}
	return &location, nil
}

// Leave removes the agent from the ring with PUT /v1/agent/leave. It waits as long as ctx allows. If the
// agent's own maximum timeout ends the request, Leave repeats it, which has no further effect.
func (c *Client) Leave(ctx context.Context) error {
	_, err := c.do(ctx, call{method: http.MethodPut, path: "/v1/agent/leave", idempotent: true, advice: adviceRing})
	return err
}

// Remove removes members from the ring with POST /v1/ring/remove.
func (c *Client) Remove(ctx context.Context, req ringadmin.RemoveRequest) (*ringadmin.RemoveReport, error) {
	var report ringadmin.RemoveReport
	if err := c.exchangeJSON(ctx, call{method: http.MethodPost, path: "/v1/ring/remove", advice: adviceRing}, req, &report); err != nil {
		return nil, err
	}
	return &report, nil
}

// Verify compares the copies of a page of keys with POST /v1/ring/verify. Without Repair it counts as a
// read.
func (c *Client) Verify(ctx context.Context, q ringadmin.VerifyQuery) (*ringadmin.VerifyPage, error) {
	var page ringadmin.VerifyPage
	spec := call{method: http.MethodPost, path: "/v1/ring/verify", readOnly: !q.Repair, advice: "verify again to see what was repaired"}
	if err := c.exchangeJSON(ctx, spec, q, &page); err != nil {
		return nil, err
	}
	return &page, nil
}

// Page returns the raw body of a GET request, for routes that have no method in Client.
func (c *Client) Page(ctx context.Context, path string, query url.Values) ([]byte, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: path, query: query})
	if err != nil {
		return nil, err
	}
	return got.body, nil
}

// adviceRing is the advice after a ring change with an unknown outcome.
const adviceRing = "inspect the ring to check the outcome"

// fetchJSON performs a call and decodes its JSON response into v.
func (c *Client) fetchJSON(ctx context.Context, spec call, v any) error {
	got, err := c.do(ctx, spec)
	if err != nil {
		return err
	}
	return c.decode(spec, got, v)
}

// exchangeJSON sends in as JSON and decodes the response into v.
func (c *Client) exchangeJSON(ctx context.Context, spec call, in, v any) error {
	got, err := c.sendJSON(ctx, &spec, in)
	if err != nil {
		return err
	}
	return c.decode(spec, got, v)
}

// sendJSON sets the call's body to the JSON encoding of in, and performs the call.
func (c *Client) sendJSON(ctx context.Context, spec *call, in any) (*reply, error) {
	var err error
	if spec.body, err = json.Marshal(in); err != nil {
		return nil, backend.Errorf(backend.Invalid, "", "encode the request: %w", err)
	}
	spec.contentType = "application/json"
	return c.do(ctx, *spec)
}

// Recent returns the agent's activity in the last few minutes, from /v1/agent/recent.
func (c *Client) Recent(ctx context.Context) (*Recent, error) {
	var recent Recent
	if err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/agent/recent"}, &recent); err != nil {
		return nil, err
	}
	return &recent, nil
}

// Statuses returns the status that each member of the ring reports, from /v1/ring/status.
func (c *Client) Statuses(ctx context.Context) (map[string]*ringadmin.Status, error) {
	var all map[string]*ringadmin.Status
	err := c.fetchJSON(ctx, call{method: http.MethodGet, path: "/v1/ring/status"}, &all)
	return all, err
}

// Compact makes the agent reclaim the disk space of deleted and overwritten values, with POST
// /v1/agent/compact; see ringadmin.Compactor. It waits as long as ctx allows. If the agent's own maximum
// timeout ends the request, Compact repeats it and the compaction continues.
func (c *Client) Compact(ctx context.Context) (*ringadmin.CompactReport, error) {
	var report ringadmin.CompactReport
	spec := call{method: http.MethodPost, path: "/v1/agent/compact", idempotent: true, advice: "compact again to finish"}
	if err := c.fetchJSON(ctx, spec, &report); err != nil {
		return nil, err
	}
	return &report, nil
}
