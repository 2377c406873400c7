package httpapi

import (
	"context"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
)

// compact answers POST /v1/agent/compact when this member's store is compacted.
func (h *Handler) compact(w http.ResponseWriter, r *http.Request) error {
	compactor, ok := h.own.(backend.Compactor)
	if !ok {
		return backend.Errorf(backend.Invalid, "", "the backend of this agent has no store to compact")
	}
	report, err := compactor.Compact(r.Context())
	if err != nil {
		return asError(err, "", true)
	}
	return writeJSON(w, r, http.StatusOK, report)
}

// Compact has the agent's member give the space of deleted and overwritten values back to its
// disk, with POST /v1/agent/compact; see backend.Compactor. It waits as long as ctx allows. If
// the agent's own longest timeout ends the request, it asks again and the compaction continues.
func (c *Client) Compact(ctx context.Context) (*backend.CompactReport, error) {
	var report backend.CompactReport
	what := call{method: http.MethodPost, path: "/v1/agent/compact", again: true, doubt: "compact again to finish"}
	if err := c.ask(ctx, what, &report); err != nil {
		return nil, err
	}
	return &report, nil
}
