package server

import (
	"context"
	"maps"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// maxVerify is the maximum number of keys in one page of a verification.
const maxVerify = 10_000

// leave handles PUT /v1/agent/leave. It responds once this node has left the ring, with an empty body as in
// Consul.
func (h *Handler) leave(w http.ResponseWriter, r *http.Request) error {
	if err := h.cfg.Admin.Leave(r.Context()); err != nil {
		return err
	}
	wire.WriteBody(w, http.StatusOK, nil)
	return nil
}

// forceLeave handles PUT /v1/agent/force-leave/NAME. It responds once the removal of the dead member has
// begun. Consul's ?prune and ?wan are ignored.
func (h *Handler) forceLeave(name string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if name == "" {
			return backend.Errorf(backend.Invalid, "", "Missing node name")
		}
		callerOf(r.Context()).recordMembers(r.Context(), []string{name})
		if _, err := h.cfg.Admin.Remove(r.Context(), ringadmin.RemoveRequest{Names: []string{name}}); err != nil {
			return err
		}
		wire.WriteBody(w, http.StatusOK, nil)
		return nil
	}
}

// remove handles POST /v1/ring/remove.
func (h *Handler) remove(w http.ResponseWriter, r *http.Request) error {
	var req ringadmin.RemoveRequest
	if err := strictJSON.read(w, r, &req); err != nil {
		return err
	}
	if len(req.Names) == 0 {
		return backend.Errorf(backend.Invalid, "", `names is empty: say which members to remove, as in {"names":["a"]}`)
	}
	callerOf(r.Context()).recordMembers(r.Context(), req.Names)
	callerOf(r.Context()).recordFlags(map[string]bool{"force": req.Force, "dry-run": req.Force && !req.Confirm})
	report, err := h.cfg.Admin.Remove(r.Context(), req)
	if err != nil {
		return err
	}
	hideUnreadableKeys(r.Context(), report)
	return writeJSON(w, r, http.StatusOK, report)
}

// verify handles POST /v1/ring/verify. It verifies one page of keys.
func (h *Handler) verify(w http.ResponseWriter, r *http.Request) error {
	var q ringadmin.VerifyQuery
	if err := strictJSON.read(w, r, &q); err != nil {
		return err
	}
	if q.Limit < 0 || q.Limit > maxVerify {
		return backend.Errorf(backend.Invalid, "", "limit is %d: give 1 to %d keys, or 0 for the default", q.Limit, maxVerify)
	}
	if q.Repair {
		c := callerOf(r.Context())
		c.recordChange("")
		c.recordFlags(map[string]bool{"repair": true})
		if err := c.may(r.Context(), acl.Write, acl.Operator, ""); err != nil {
			return err
		}
	}
	page, err := h.cfg.Admin.Verify(r.Context(), q)
	if err != nil {
		return wire.ClassifyError(err, "", q.Repair)
	}
	return writeJSON(w, r, http.StatusOK, page)
}

// Asker mirrors httpapi.Asker, which documents the methods.
type Asker interface {
	Statuses(ctx context.Context) (map[string]*ringadmin.Status, error)
}

// statuses handles GET /v1/ring/status. It returns the statuses that the caller may see.
func (h *Handler) statuses(w http.ResponseWriter, r *http.Request) error {
	asker, ok := h.cfg.Admin.(Asker)
	if !ok {
		return backend.Errorf(backend.Invalid, "", "this agent cannot collect the status of other members")
	}
	all, err := asker.Statuses(r.Context())
	if err != nil {
		return err
	}
	v, err := h.viewer(r.Context())
	if err != nil {
		return err
	}
	maps.DeleteFunc(all, func(_ string, s *ringadmin.Status) bool { return !v.Sees(acl.Agent, s.Name) })
	for _, s := range all {
		hideDroppedKeys(r.Context(), s)
	}
	return writeJSON(w, r, http.StatusOK, all)
}

func (h *Handler) ring(w http.ResponseWriter, r *http.Request) error {
	ring, err := h.cfg.Admin.Ring(r.Context())
	if err != nil {
		return err
	}
	return writeJSON(w, r, http.StatusOK, ring)
}

// locate handles GET /v1/ring/locate/KEY.
func (h *Handler) locate(key string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if key == "" {
			return errNoKey()
		}
		location, err := h.cfg.Admin.Locate(r.Context(), key)
		if err != nil {
			return wire.ClassifyError(err, key, false)
		}
		return writeJSON(w, r, http.StatusOK, location)
	}
}
