package server

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/catalog"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// toWireSession converts a session, and records its index as seen.
func (h *Handler) toWireSession(s *backend.Session) wire.Session {
	h.newest.raise(s.CreateIndex)
	return catalog.DescribeSession(s)
}

func (h *Handler) sessions() backend.Sessions { return h.unchecked.(backend.Sessions) }

// withSessionID wraps a handler for the session whose ID ends the path.
func (h *Handler) withSessionID(id string, a handlerFunc) handlerFunc {
	return h.needs(backend.CanKeepSessions, func(w http.ResponseWriter, r *http.Request) error {
		if id == "" {
			return backend.Errorf(backend.Invalid, "", "Missing session ID")
		}
		return a(w, r)
	})
}

// createSession handles PUT /v1/session/create. It returns the ID in the body and the index in a header.
func (h *Handler) createSession(w http.ResponseWriter, r *http.Request) error {
	if _, err := wire.ParseQuery(r); err != nil {
		return err
	}
	var in catalog.SessionInput
	if err := (jsonBody{limit: wire.MaxDocument, lenient: true, optional: true}).read(w, r, &in); err != nil {
		return err
	}
	agent, err := h.nodeName(r.Context())
	if err != nil {
		return err
	}
	s, err := in.Parse(agent, h.cfg.SessionTTLMin)
	if err != nil {
		return err
	}
	v, err := h.viewer(r.Context())
	if err != nil {
		return err
	}
	node := cmp.Or(in.Node, agent)
	if !v.May(acl.Write, acl.Session, node) {
		return denied(v.Rights, acl.Write, acl.Session, node)
	}
	if node != agent {
		if err := h.checkNodeExists(r.Context(), node); err != nil {
			return err
		}
	}
	if in.Data != nil {
		// A session with data has no node, unless its creator would then lack access to it.
		if v.May(acl.Write, acl.Session, catalog.NoNode) {
			node = catalog.NoNode
		}
		if s.Data, err = catalog.WrapSessionData(node, s.Data); err != nil {
			return err
		}
	}
	made, err := h.renewer.CreateSession(r.Context(), s)
	if err != nil {
		return wire.ClassifyError(err, "", true)
	}
	v.c.recordNamed(made.ID, acl.WithoutSecrets(made.Name))
	setChanged(w, r, made.CreateIndex)
	return writeJSON(w, r, http.StatusOK, wire.SessionCreated{ID: made.ID})
}

// checkNodeExists returns Consul's error for a session on a node that is not in the catalog.
func (h *Handler) checkNodeExists(ctx context.Context, name string) error {
	members, err := h.cfg.Admin.Members(ctx)
	if err != nil {
		return wire.ClassifyError(err, "", false)
	}
	for _, m := range members {
		if status := wire.NewAgentMember(m).Status; m.Name == name && (status == wire.SerfAlive || status == wire.SerfFailed) {
			return nil
		}
	}
	return wire.WithStatus(http.StatusInternalServerError, backend.Errorf(backend.Invalid, "",
		"Missing node registration: the ring has no node %q; name one that chord-plugin members lists, or leave Node out to use this agent's", acl.WithoutSecrets(name)))
}

// renewSession handles PUT /v1/session/renew/ID. It returns the session, or 404.
func (h *Handler) renewSession(id string) handlerFunc {
	return h.withSessionID(id, func(w http.ResponseWriter, r *http.Request) error {
		if _, err := wire.ParseQuery(r); err != nil {
			return err
		}
		if err := h.authorizeSession(r.Context(), acl.Write, id); err != nil {
			return err
		}
		renewed, err := h.sessions().RenewSession(r.Context(), id)
		if backend.CodeOf(err) == backend.SessionInvalid {
			gone := backend.Errorf(backend.SessionInvalid, "", "Session id '%s' not found: it has ended or never existed; create a new one", id)
			return wire.WithStatus(http.StatusNotFound, gone)
		}
		if err != nil {
			return wire.ClassifyError(err, "", true)
		}
		return writeJSON(w, r, http.StatusOK, []wire.Session{h.toWireSession(renewed)})
	})
}

// destroySession handles PUT /v1/session/destroy/ID.
func (h *Handler) destroySession(id string) handlerFunc {
	return h.withSessionID(id, func(w http.ResponseWriter, r *http.Request) error {
		if _, err := wire.ParseQuery(r); err != nil {
			return err
		}
		c := callerOf(r.Context())
		if h.cfg.Audit != nil {
			// Only an ID that names a session is known not to be a token's secret.
			if found, _ := h.sessions().Session(r.Context(), id); found != nil {
				c.recordChange(id)
			}
		}
		if err := h.authorizeSession(r.Context(), acl.Write, id); err != nil {
			return err
		}
		err := h.sessions().DestroySession(r.Context(), id)
		return writeDone(w, r, "", redactError(r.Context(), err))
	})
}

// authorizeSession returns an error if the session exists and the caller lacks the given access level on
// its node.
func (h *Handler) authorizeSession(ctx context.Context, need acl.Level, id string) error {
	v, err := h.viewer(ctx)
	if err != nil || v.MayAll(need, acl.Session, "") {
		return err
	}
	switch found, err := h.sessions().Session(ctx, id); {
	case err != nil:
		return wire.ClassifyError(err, "", false)
	case found != nil:
		return v.c.may(ctx, need, acl.Session, h.toWireSession(found).Node)
	}
	return nil
}

// sessionInfo handles GET /v1/session/info/ID. It returns an array with the session, or an empty array.
func (h *Handler) sessionInfo(id string) handlerFunc {
	waiting := serveState(h.sessionList, func(v viewer, all []wire.Session, _ wire.Query) any {
		return h.filterSessions(v, all, func(s *wire.Session) bool { return s.ID == id })
	})
	return h.withSessionID(id, func(w http.ResponseWriter, r *http.Request) error {
		q, err := wire.ParseQuery(r)
		if err != nil || q.Index != 0 || callerOf(r.Context()).blind {
			return waiting(w, r)
		}
		began := time.Now()
		found, err := h.sessions().Session(r.Context(), id)
		if err != nil {
			return wire.ClassifyError(err, "", false)
		}
		v, err := h.viewer(r.Context())
		if err != nil {
			return err
		}
		out, newest := []wire.Session{}, uint64(0)
		if found != nil {
			out, newest = append(out, h.toWireSession(found)), found.CreateIndex
		}
		out = h.filterSessions(v, out, func(*wire.Session) bool { return true })
		state, err := stateOfBody(out, newest, began)
		if err != nil {
			return err
		}
		setIndex(w, h.sessionList.indexes.Above(viewName(r, q), state, 0))
		return writeJSON(w, r, http.StatusOK, out)
	})
}

// listSessions handles GET /v1/session/list.
func (h *Handler) listSessions(w http.ResponseWriter, r *http.Request) error {
	return serveState(h.sessionList, func(v viewer, all []wire.Session, _ wire.Query) any {
		return h.filterSessions(v, all, func(*wire.Session) bool { return true })
	})(w, r)
}

// nodeSessions handles GET /v1/session/node/NAME. It lists the sessions that belong to a node.
func (h *Handler) nodeSessions(name string) handlerFunc {
	return h.needs(backend.CanKeepSessions, func(w http.ResponseWriter, r *http.Request) error {
		if name == "" {
			return backend.Errorf(backend.Invalid, "", "Missing node name")
		}
		return serveState(h.sessionList, func(v viewer, all []wire.Session, _ wire.Query) any {
			return h.filterSessions(v, all, func(s *wire.Session) bool { return s.Node == name })
		})(w, r)
	})
}

// filterSessions returns the sessions that match wanted and that the caller may see.
func (h *Handler) filterSessions(v viewer, all []wire.Session, wanted func(s *wire.Session) bool) []wire.Session {
	out := []wire.Session{}
	for i := range all {
		if wanted(&all[i]) && v.Sees(acl.Session, all[i].Node) {
			out = append(out, all[i])
		}
	}
	return out
}

// readSessions returns all sessions except the agents' own, and the index of the newest one.
func (h *Handler) readSessions(ctx context.Context) (all []wire.Session, index uint64, err error) {
	found, err := h.sessions().Sessions(ctx)
	all = make([]wire.Session, 0, len(found))
	for _, s := range found {
		if !catalog.IsAgentSession(s) {
			all = append(all, h.toWireSession(s))
			index = max(index, s.CreateIndex)
		}
	}
	return all, index, err
}
