package server

import (
	"context"
	"net/http"
	"strconv"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// errNoKey returns Consul's error for a request that lacks its key.
func errNoKey() error { return backend.Errorf(backend.Invalid, "", "Missing key name") }

// kvGet handles GET /v1/kv/KEY. It returns one key, the entries under a prefix (?recurse), or their names
// (?keys). With ?index it blocks; see the files blocking_*.go.
func (h *Handler) kvGet(key string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, err := wire.ParseQuery(r)
		switch {
		case err != nil:
			return err
		case q.Has("keys"):
			return h.kvList(w, r, q, backend.ListQuery{Prefix: key, Separator: separatorOf(q)})
		case q.Has("recurse"):
			return h.kvList(w, r, q, backend.ListQuery{Prefix: key, Values: true})
		case key == "":
			return errNoKey()
		}
		e, index, err := h.getByState(r.Context(), q, key)
		if err != nil {
			return wire.ClassifyError(err, key, false)
		}
		setIndex(w, index)
		if q.Stale {
			w.Header().Set("X-Consul-KnownLeader", strconv.FormatBool(h.knownLeader(r.Context())))
		}
		if e == nil {
			wire.WriteBody(w, http.StatusNotFound, nil)
			return nil
		}
		if err := callerOf(r.Context()).holdResponse(len(e.Value)); err != nil {
			return err
		}
		if q.Has("raw") {
			writeRaw(w, e.Value)
			return nil
		}
		return writeJSON(w, r, http.StatusOK, []wire.Entry{wire.NewEntry(e)})
	}
}

// writeRaw writes a value unchanged. The value may be a web page that another user stored, so the headers
// tell browsers neither to sniff its type nor to run it.
func writeRaw(w http.ResponseWriter, value []byte) {
	w.Header().Set("Content-Type", "text/plain")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Security-Policy", "sandbox")
	wire.WriteBody(w, http.StatusOK, value)
}

// separatorOf returns the separator at which names are folded. Consul accepts both spellings.
func separatorOf(q wire.Query) string {
	if q.Has("separator") {
		return q.Get("separator")
	}
	return q.Get("seperator")
}

// setMeta sets the headers that Consul's clients expect after every read. An index of 0 means that nothing
// was found.
func setMeta(w http.ResponseWriter, r *http.Request, index uint64) {
	newest := callerOf(r.Context()).observeIndex(index)
	if index == 0 {
		index = newest
	}
	setIndex(w, index)
}

// setPageMeta is like setMeta for a prefix, whose index may exceed every index in the ring.
func (h *Handler) setPageMeta(w http.ResponseWriter, newest, index uint64) {
	h.newest.raise(newest)
	setIndex(w, index)
}

// QuorumReporter mirrors httpapi.QuorumReporter, which documents the method.
type QuorumReporter interface {
	HasQuorum() bool
}

// knownLeader reports whether the ring has a quorum. Only stale reads need to call it, because a successful
// linearizable read proves that there is one.
func (h *Handler) knownLeader(ctx context.Context) bool {
	if reporter, ok := h.cfg.Admin.(QuorumReporter); ok {
		return reporter.HasQuorum()
	}
	status, err := h.cfg.Admin.Status(ctx)
	return err == nil && status.Quorum
}
