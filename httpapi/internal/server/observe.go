package server

import (
	"net/http"
	"time"
)

const (
	// statusClientClosed is the status that proxies commonly record for a request whose client has disconnected.
	statusClientClosed = 499
	// slowRequest is the time after which a request that its client abandons counts as a failure of the node.
	slowRequest = time.Second
)

// observe passes a finished request to Config.Observe. A request that failed because its client disconnected is
// not the node's failure, unless the node was slow. Clients routinely end their blocking queries that way.
func (h *Handler) observe(r *http.Request, c *caller, status int) {
	kind, took := c.kind(r.Method), time.Since(c.start)
	if status >= http.StatusInternalServerError && r.Context().Err() != nil && (kind == "wait" || took < slowRequest) {
		status = statusClientClosed
	}
	h.cfg.Observe(kind, status, took)
}
