package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"

	"github.com/chord-plugin/chord-plugin/backend"
)

// listPiece is about how many bytes of names and values are encoded at a time.
const listPiece = 128 << 10

// writePage answers with entries, or names. None are 404, but an empty array for the names at the root.
func (h *Handler) writePage(w http.ResponseWriter, r *http.Request, q backend.ListQuery, page *backend.ListResult, index uint64) error {
	h.setPageMeta(w, page.Index, index)
	if len(page.Items) == 0 && (q.Values || q.Prefix != "") {
		writeBody(w, http.StatusNotFound, nil)
		return nil
	}
	w.Header().Set("Content-Type", "application/json")
	out := newItemWriter(w, r, q)
	var err error
	for i := 0; i < len(page.Items) && err == nil; i++ {
		err = out.add(&page.Items[i])
	}
	if !out.begun && err == nil {
		return writeJSON(w, r, http.StatusOK, out.piece()) // with its length, in one write
	}
	if err != nil || out.end() != nil {
		panic(http.ErrAbortHandler) // so that no client takes a part for the whole
	}
	return nil
}

// An itemWriter writes an array of names, or of entries, as writeJSON does, but piece by piece.
type itemWriter struct {
	to      io.Writer
	values  bool
	closing string // what the encoder puts after the last item
	encoder *json.Encoder
	encoded bytes.Buffer
	begun   bool

	// The piece that is not written yet, and its bytes.
	names   []string
	entries []wireEntry
	size    int
}

func newItemWriter(to io.Writer, r *http.Request, q backend.ListQuery) *itemWriter {
	w := &itemWriter{to: to, values: q.Values, closing: "]", names: []string{}, entries: []wireEntry{}}
	if w.encoder = json.NewEncoder(&w.encoded); r.URL.Query().Has("pretty") {
		w.encoder.SetIndent("", "    ")
		w.closing = "\n]\n"
	}
	return w
}

func (w *itemWriter) add(it *backend.ListItem) (err error) {
	if w.size >= listPiece {
		err = w.flush()
	}
	if w.size += it.Size(); w.values {
		w.entries = append(w.entries, toWire(it.Entry))
	} else {
		w.names = append(w.names, it.Name)
	}
	return err
}

func (w *itemWriter) piece() any {
	if w.values {
		return w.entries
	}
	return w.names
}

// flush writes the piece, and leaves the array open.
func (w *itemWriter) flush() error {
	w.encoded.Reset()
	if err := w.encoder.Encode(w.piece()); err != nil {
		return err
	}
	open := bytes.TrimRight(w.encoded.Bytes(), "]\n") // no item ends so
	if w.begun {
		open[0] = ','
	}
	clear(w.entries)
	w.begun, w.names, w.entries, w.size = true, w.names[:0], w.entries[:0], 0
	_, err := w.to.Write(open)
	return err
}

// end writes the rest.
func (w *itemWriter) end() error {
	err := w.flush()
	if err == nil {
		_, err = io.WriteString(w.to, w.closing)
	}
	return err
}
