package server

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/format/strictjson"
)

// listChunkSize is the approximate number of bytes per write.
const listChunkSize = 128 << 10

// writePage responds with entries or names. An empty listing is 404, except that the names at the root are
// an empty array.
func (h *Handler) writePage(w http.ResponseWriter, r *http.Request, q backend.ListQuery, a listAnswer) error {
	page := a.page
	h.setPageMeta(w, page.Index, a.index)
	if len(page.Items) == 0 && (q.Values || q.Prefix != "") {
		wire.WriteBody(w, http.StatusNotFound, nil)
		return nil
	}
	w.Header().Set("Content-Type", "application/json")
	if a.shared != nil && !r.URL.Query().Has("pretty") {
		body, err := a.shared.Encoded(func() ([]byte, error) { return encodeItems(r, q, page.Items) })
		if err == nil {
			defer callerOf(r.Context()).response.join(a.shared, int64(len(body)))()
			wire.WriteBody(w, http.StatusOK, body)
		}
		return err
	}
	size := page.Size()
	if err := callerOf(r.Context()).holdResponse(size); err != nil {
		return err
	}
	out := newItemWriter(w, r, q)
	out.chunk.Grow(min(size+len(page.Items)*len(`"",`)+len("]"), listChunkSize))
	var err error
	for i := 0; i < len(page.Items) && err == nil; i++ {
		err = out.add(&page.Items[i])
	}
	if !out.begun && err == nil {
		wire.WriteBody(w, http.StatusOK, out.last()) // in one write, with a Content-Length
		return nil
	}
	if err != nil || out.end() != nil {
		panic(http.ErrAbortHandler) // so that the client cannot mistake a partial listing for a complete one
	}
	return nil
}

// encodeItems returns the whole response for a listing.
func encodeItems(r *http.Request, q backend.ListQuery, items []backend.ListItem) ([]byte, error) {
	var body bytes.Buffer
	out := newItemWriter(&body, r, q)
	for i := range items {
		if err := out.add(&items[i]); err != nil {
			return nil, err
		}
	}
	err := out.end()
	return body.Bytes(), err
}

// An itemWriter writes an array of names or entries in the same format as writeJSON, but in chunks.
type itemWriter struct {
	to     io.Writer
	values bool
	// before precedes each item, closing follows the last item, and ending follows the array.
	before, closing, ending string
	encoder                 *json.Encoder
	entry                   wire.Entry // reused, to avoid an allocation per item

	chunk bytes.Buffer // output that has not been written yet
	items bool         // at least one item was added
	begun bool         // at least one chunk was written
}

func newItemWriter(to io.Writer, r *http.Request, q backend.ListQuery) *itemWriter {
	w := &itemWriter{to: to, values: q.Values}
	if w.encoder = json.NewEncoder(&w.chunk); r.URL.Query().Has("pretty") {
		w.encoder.SetIndent(indent, indent)
		w.before, w.closing, w.ending = "\n"+indent, "\n", "\n"
	}
	w.chunk.WriteByte('[')
	return w
}

func (w *itemWriter) add(it *backend.ListItem) error {
	if w.chunk.Len() >= listChunkSize {
		w.begun = true
		if _, err := w.chunk.WriteTo(w.to); err != nil {
			return err
		}
	}
	if w.items {
		w.chunk.WriteByte(',')
	}
	w.items = true
	w.chunk.WriteString(w.before)
	switch {
	case w.values:
		w.entry = wire.NewEntry(it.Entry)
		return w.encode(&w.entry)
	case !strictjson.NeedsNoEscape(it.Name):
		return w.encode(it.Name)
	}
	w.chunk.WriteByte('"')
	w.chunk.WriteString(it.Name)
	return w.chunk.WriteByte('"')
}

func (w *itemWriter) encode(item any) error {
	if err := w.encoder.Encode(item); err != nil {
		return err
	}
	w.chunk.Truncate(w.chunk.Len() - len("\n"))
	return nil
}

// last closes the array and returns the unwritten output.
func (w *itemWriter) last() []byte {
	if w.items {
		w.chunk.WriteString(w.closing)
	}
	w.chunk.WriteString("]" + w.ending)
	return w.chunk.Bytes()
}

// end writes the remaining output.
func (w *itemWriter) end() error {
	_, err := w.to.Write(w.last())
	return err
}
