package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/acl"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/extension"
)

// A long listing is read from a snapshot, and its items are never all in memory. Its index depends on every
// item, but must be sent first. The server therefore renders the response once and keeps it compressed in
// memory. If it is too large for that, the server renders it a second time while sending it.

const (
	// A listing is long if it has more than maxItems/longItems items or maxBytes/longBytes bytes. Ordinary
	// listings do not use a snapshot, because taking one pauses every member, for all prefixes.
	longItems = 8
	longBytes = 4
)

// kvList responds with the complete listing of q.
func (h *Handler) kvList(w http.ResponseWriter, r *http.Request, params wire.Query, q backend.ListQuery) error {
	var streamErr error // why the listing could not be streamed
	if from := h.streamer(r.Context(), q.Prefix); from != nil && params.Index == 0 {
		if a, ok, err := h.listFollowed(r.Context(), h.newListView(acl.Unrestricted, q)); err != nil {
			return err
		} else if ok {
			return h.writePage(w, r, q, a)
		}
		short, began := q, time.Now()
		short.Limit = max(h.maxItems/longItems, 1)
		page, err := h.listWithSlot(r.Context(), h.checked, short, h.maxBytes/longBytes, true)
		if err != nil {
			return wire.ClassifyError(err, q.Prefix, false)
		}
		if !page.More {
			return h.writePage(w, r, q, listAnswer{page: page, index: h.indexOfAll(q, blocking.StateOf(page, began))})
		}
		if streamErr = h.stream(w, r, from, q); streamErr == nil || r.Context().Err() != nil {
			return streamErr
		}
	}
	a, err := h.listByState(r.Context(), params, q)
	if backend.CodeOf(err) == backend.TooLarge && backend.CodeOf(streamErr) == backend.NotReady {
		return streamErr // A retry may succeed.
	}
	if err != nil {
		return err
	}
	return h.writePage(w, r, q, a)
}

// streamer returns the backend if it can list from a snapshot and the caller may read everything
// under the prefix, and nil otherwise.
func (h *Handler) streamer(ctx context.Context, prefix string) extension.StreamLister {
	from, ok := h.unchecked.(extension.StreamLister)
	if !ok {
		return nil
	}
	if r, err := callerOf(ctx).rights(ctx); err == nil && r.MayAll(acl.Read, acl.Key, prefix) {
		return from
	}
	return nil
}

// indexOfAll returns the index of a state for a caller that may read all of it and has sent no index.
func (h *Handler) indexOfAll(q backend.ListQuery, s blocking.State) uint64 {
	return h.shallowIndex(h.newListView(acl.Unrestricted, q), s)
}

// errInMemory aborts a streamed listing in favor of one in memory.
var errInMemory = errors.New("the keys changed while they were listed")

// stream responds with a listing from a snapshot. If it returns an error, nothing has been sent.
func (h *Handler) stream(w http.ResponseWriter, r *http.Request, from extension.StreamLister, q backend.ListQuery) error {
	if err := h.acquireListingSlot(r.Context(), q.Prefix); err != nil {
		return err
	}
	defer h.releaseListingSlot()
	began := time.Now()
	var kept *spool
	var sendErr error
	err := from.ListStream(r.Context(), q.Prefix, q.Values, func(walk extension.ListWalk) error {
		kept = newSpool(h.maxBytes / longBytes)
		made, err := render(kept, r, q, walk, nil)
		if err = errors.Join(err, kept.compressor.Close()); err != nil {
			return err
		}
		if made.items == 0 || made.UnderWay && made.items <= h.maxItems && made.bytes <= h.maxBytes {
			return errInMemory // A listing in memory is linearizable.
		}
		s := made.sum.State(made.Index, began)
		h.setPageMeta(w, made.Index, h.indexOfAll(q, s))
		w.Header().Set("Content-Type", "application/json")
		if kept.full {
			_, sendErr = render(w, r, q, walk, &s)
		}
		return nil
	})
	if err == nil && !kept.full { // The members have released the snapshot, so the client may be slow.
		_, sendErr = io.Copy(w, s2.NewReader(&kept.compressed))
	}
	if sendErr != nil {
		h.log.Warn("aborted a listing", "prefix", q.Prefix, "error", sendErr, "from", r.RemoteAddr)
		panic(http.ErrAbortHandler) // so that the client cannot mistake a partial listing for a complete one
	}
	return err
}

// rendered summarizes a rendered listing.
type rendered struct {
	extension.ListWalked
	items, bytes int
	sum          *blocking.Hasher
}

// render writes the response to q. It omits the end of the array if the walk fails, or if the result does
// not match want.
func render(w io.Writer, r *http.Request, q backend.ListQuery, walk extension.ListWalk, want *blocking.State) (made rendered, err error) {
	made.sum = blocking.NewHasher()
	out, folder := newItemWriter(w, r, q), backend.ListItem{Folded: true}
	made.ListWalked, err = walk(func(it *backend.ListItem) error {
		if name, folded := q.Fold(it.Name); folded {
			if name == folder.Name {
				return nil
			}
			folder.Name, it = name, &folder
		}
		made.items, made.bytes = made.items+1, made.bytes+it.Size()
		made.sum.Add(it)
		return out.add(it)
	})
	if err != nil {
		return made, err
	}
	if want != nil && made.sum.State(0, want.Read).Hash != want.Hash {
		return made, errors.New("a member was lost, and the remaining copies do not match the index that was sent")
	}
	return made, out.end()
}

// spool buffers its input in compressed form. Once that exceeds limit bytes, it discards everything.
type spool struct {
	compressor *s2.Writer
	compressed bytes.Buffer
	limit      int
	full       bool
}

func newSpool(limit int) *spool {
	s := &spool{limit: limit}
	s.compressor = s2.NewWriter(&s.compressed, s2.WriterConcurrency(1), s2.WriterBlockSize(listChunkSize))
	return s
}

func (s *spool) Write(b []byte) (int, error) {
	if s.compressed.Len() > s.limit {
		s.full, s.compressed = true, bytes.Buffer{}
	}
	if s.full {
		return len(b), nil
	}
	return s.compressor.Write(b)
}
