package server

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// changes handles GET /v1/chord/changes, which exposes backend.ChangeFeed's Changes.
func (h *Handler) changes(w http.ResponseWriter, r *http.Request) error {
	q, err := parseChangesQuery(r)
	if err != nil {
		return err
	}
	if err := h.limits().CheckChanges(q); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	if callerOf(ctx).blocks() {
		defer context.AfterFunc(h.ctx, cancel)()
	}
	got, err := h.sealedChanges(ctx, q)
	switch {
	case err != nil && ctx.Err() != nil && r.Context().Err() == nil:
		return backend.Errorf(backend.NotReady, q.Prefix, "the agent is stopping; call another agent with the same cursor")
	case err != nil:
		return wire.ClassifyError(err, q.Prefix, false)
	}
	if err := callerOf(ctx).holdKeys(got.Keys); err != nil {
		return err
	}
	if got.Keys == nil {
		got.Keys = []string{}
	}
	return writeJSON(w, r, http.StatusOK, wire.Changes{Keys: got.Keys, Cursor: got.Cursor, More: got.More})
}

// sealedChanges calls Changes, and seals the cursor unless the caller may read every key. It accepts sealed
// and plain cursors from any caller, so a cursor stays valid when ACLs are enabled or a policy changes.
func (h *Handler) sealedChanges(ctx context.Context, q backend.ChangesQuery) (_ *backend.ChangesResult, err error) {
	c := callerOf(ctx)
	if h.resolver != nil {
		if q.Cursor, err = h.resolver.OpenCursor(ctx, q.Cursor); err != nil {
			return nil, err
		}
	}
	// The wait counts from the request's arrival, because the gate runs a handler again if its token changes.
	q.Wait = max(fitWait(ctx, q.Wait)-time.Since(c.start), 0)
	got, err := h.checked.(backend.ChangeFeed).Changes(ctx, q)
	if err != nil {
		return nil, err
	}
	rights, err := c.rights(ctx)
	if err == nil && !rights.MayAll(acl.Read, acl.Key, "") {
		got.Cursor, err = h.resolver.SealCursor(ctx, got.Cursor)
	}
	return got, err
}

// parseChangesQuery returns the query of a request. It rejects unknown parameters: a request with a
// misspelled cursor would otherwise start a new feed and miss changes.
func parseChangesQuery(r *http.Request) (backend.ChangesQuery, error) {
	values := callerOf(r.Context()).query
	q := backend.ChangesQuery{Prefix: values.Get("prefix"), Cursor: backend.Cursor(values.Get("cursor"))}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		shown := acl.WithoutSecrets(name)
		switch {
		case name != "prefix" && name != "cursor" && !slices.Contains(commonParameters, name):
			return q, wire.Invalidf("Invalid query parameter: %.40q is not supported at this endpoint, which takes prefix, cursor and wait", shown)
		case len(values[name]) > 1:
			return q, wire.Invalidf("Invalid query parameter: %.40q is given more than once", shown)
		}
	}
	var err error
	if wait := values.Get("wait"); wait != "" {
		if q.Wait, err = time.ParseDuration(wait); err != nil {
			return q, wire.Invalidf("Invalid wait %.40q: give a duration with a unit, for example 30s", wait)
		}
	}
	_, err = wire.ParseQuery(r)
	return q, err
}

// changesWait returns how long a request for changes may wait. It is 0 for a request that the handler
// answers or rejects at once.
func changesWait(q url.Values) time.Duration {
	wait, err := time.ParseDuration(q.Get("wait"))
	if err != nil || wait < 0 || wait > backend.MaxChangesWait || q.Get("cursor") == "" {
		return 0
	}
	return wait
}
