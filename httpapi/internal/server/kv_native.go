package server

import (
	"context"
	"net/http"
	"unicode/utf8"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

func (h *Handler) showLimits(w http.ResponseWriter, r *http.Request) error {
	l := h.putLimits(r.Context())
	return writeJSON(w, r, http.StatusOK, wire.Limits{
		MaxKeySize: l.MaxKeySize, MaxValueSize: l.MaxValueSize,
		// The client builds locks from the other capabilities.
		Capabilities: h.capabilities &^ backend.CanLock,
	})
}

// pop handles POST /v1/chord/pop/KEY. It returns the deleted entry.
func (h *Handler) pop(key string) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		if key == "" {
			return errNoKey()
		}
		return h.servePop(w, r, key, func(ctx context.Context) (*backend.Entry, error) { return h.checked.Pop(ctx, key) })
	}
}

// popItem handles POST /v1/chord/popitem. It returns the deleted entry.
func (h *Handler) popItem(w http.ResponseWriter, r *http.Request) error {
	if r.URL.Query().Has("prefix") { // Ignoring it would delete a key that the caller wants to keep.
		return backend.Errorf(backend.Invalid, "", `Invalid query parameter: "prefix" - popitem takes any key; list the prefix, and pop one of its keys`)
	}
	return h.servePop(w, r, "", h.checked.PopItem)
}

// servePop calls pop and responds with the deleted entry.
func (h *Handler) servePop(w http.ResponseWriter, r *http.Request, key string, pop func(context.Context) (*backend.Entry, error)) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	for _, name := range []string{"fence_key", "fence_token"} {
		if q.Has(name) {
			return backend.Errorf(backend.Invalid, "", "Invalid query parameter: %q - a pop does not accept a fence; read the key, and delete it with ?cas and the fence", name)
		}
	}
	e, err := pop(metered(r.Context()))
	if err != nil {
		return wire.ClassifyError(err, key, true)
	}
	if e == nil {
		setMeta(w, r, 0)
		wire.WriteBody(w, http.StatusNotFound, nil)
		return nil
	}
	setMeta(w, r, e.ModifyIndex)
	return writeJSON(w, r, http.StatusOK, []wire.Entry{wire.NewEntry(e)})
}

// list handles GET /v1/chord/list, which exposes backend.Backend's List.
func (h *Handler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	query, err := q.ListQuery()
	if err != nil {
		return err
	}
	page, err := h.listPage(r.Context(), h.checked, query)
	if err != nil {
		return err
	}
	setMeta(w, r, page.Index)
	return writePage(w, r, page)
}

func writePage(w http.ResponseWriter, r *http.Request, page *backend.ListResult) error {
	if err := callerOf(r.Context()).holdResponse(page.Size()); err != nil {
		return err
	}
	out := wire.List{Items: make([]wire.ListItem, len(page.Items)), More: page.More, Index: page.Index}
	for i, it := range page.Items {
		out.Items[i] = wire.ListItem{Name: it.Name, Folded: it.Folded}
		if !utf8.ValidString(it.Name) {
			out.Items[i].RawName = []byte(it.Name)
		}
		if it.Entry != nil {
			e := wire.NewEntry(it.Entry)
			out.Items[i].Entry = &e
		}
	}
	return writeJSON(w, r, http.StatusOK, out)
}
