package server

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/admission"
	"github.com/chord-plugin/chord-plugin/internal/backup/snapfile"
	"github.com/chord-plugin/chord-plugin/internal/format/jsonl"
)

const (
	// maxSnapshots is how many snapshots may be taken or restored at once.
	maxSnapshots = 4
	// An export pins the members' files, so it may take Config.MaxTimeout, plus a second for every exportRate
	// bytes that it has sent.
	exportRate = 256 << 10
	// snapshotStall is how long the reader of a whole snapshot may pause, as it does to upload a part to a bucket.
	snapshotStall = 3 * time.Minute
	// snapshotBuffer is the size of the write buffer for a snapshot, in bytes.
	snapshotBuffer = 64 << 10
	// viewRetry is the delay before the next try if the members have no view to spare.
	viewRetry = 100 * time.Millisecond
)

// streamConn is a connection without an overall deadline. Each read and write has its own timeout, so only
// a stalled peer ends the transfer.
type streamConn struct {
	http.ResponseWriter
	conn *http.ResponseController
	body io.Reader
	// readTimeout is how long the request's body may stall.
	readTimeout time.Duration
	wrote       bool
	// due is the deadline of an export, and zero for other transfers.
	due time.Time
}

func (s *streamConn) Write(b []byte) (int, error) {
	grace := snapshotStall
	if !s.due.IsZero() {
		grace = writeGrace
		if s.due = s.due.Add(time.Duration(len(b)) * time.Second / exportRate); time.Now().After(s.due) {
			return 0, backend.Errorf(backend.NotReady, "", "the export averaged less than %d KiB/s; read it faster, or export a narrower prefix", exportRate>>10)
		}
	}
	_ = s.conn.SetWriteDeadline(time.Now().Add(grace)) // A writer without deadlines is not a connection.
	s.wrote = true
	return s.ResponseWriter.Write(b)
}

// Read reads the request's body.
func (s *streamConn) Read(b []byte) (int, error) {
	_ = s.conn.SetReadDeadline(time.Now().Add(s.readTimeout))
	n, err := s.body.Read(b)
	if errors.Is(err, io.EOF) {
		_ = s.conn.SetReadDeadline(time.Time{}) // see readBody
	}
	return n, err
}

// serveStream wraps a handler that runs for as long as there is data to transfer. The handler is canceled
// when the server shuts down or the caller's token is revoked.
func (h *Handler) serveStream(a func(s *streamConn, r *http.Request) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s := &streamConn{ResponseWriter: w, conn: http.NewResponseController(w), body: r.Body, readTimeout: h.cfg.RequestTimeout}
		ctx, cancel := context.WithCancel(r.Context())
		defer cancel()
		defer context.AfterFunc(h.ctx, cancel)()
		if h.resolver != nil {
			followed, stop := h.resolver.Follow(ctx, callerOf(ctx).secret)
			defer stop()
			ctx = followed
		}
		// The token is followed from here on, but may have changed since the gate checked it.
		err := callerOf(ctx).admit(r.Context(), h.cfg.RequestTimeout)
		if err == nil {
			err = a(s, r.WithContext(ctx))
		}
		if err == nil {
			return
		}
		_ = s.conn.SetWriteDeadline(time.Now().Add(writeGrace))
		if s.wrote {
			h.log.Warn("aborted a snapshot", "error", err, "from", r.RemoteAddr)
			panic(http.ErrAbortHandler) // so that the client notices
		}
		skipBody(w, r)
		wire.WriteError(w, wire.ClassifyError(err, "", !wire.IsRead(r.Method)))
	})
}

// A readGate is a backend that may refuse reads, although the operator can still save a whole snapshot.
type readGate interface {
	AdmitRead(ctx context.Context) error
}

// takeSnapshot handles GET /v1/snapshot.
func (h *Handler) takeSnapshot(s *streamConn, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	from, ok := h.unchecked.(ringadmin.Instant)
	if !ok {
		return backend.Errorf(backend.Invalid, "", "the backend of this agent has no snapshots")
	}
	if r.Method != http.MethodGet {
		return nil
	}
	whole := !q.Has("prefix")
	gate, ok := h.unchecked.(readGate)
	if ok && !whole {
		if err := gate.AdmitRead(r.Context()); err != nil {
			return err
		}
	}
	src := &snapfile.Source{All: q.Has("all"), Info: snapfile.Info{Prefix: q.Get("prefix")}}
	err = h.readInstant(r.Context(), from, whole, func(at ringadmin.Instance) error {
		if !whole {
			s.due = time.Now().Add(h.cfg.MaxTimeout)
		}
		src.Instance = at
		return h.sendSnapshot(s, r, src, whole)
	})
	if err == nil && whole {
		now := time.Now()
		h.lastSnapshot.Store(&now)
	}
	return err
}

// readInstant calls from.ReadInstant, and waits for up to Config.MaxTimeout while others use all views of the ring.
// Each try asks all members, so exports that could not get a view anyway queue here.
func (h *Handler) readInstant(ctx context.Context, from ringadmin.Instant, whole bool, do func(ringadmin.Instance) error) error {
	waiting, cancel := context.WithTimeout(ctx, h.cfg.MaxTimeout)
	defer cancel()
	if !whole {
		select {
		case h.exporting <- struct{}{}:
			defer func() { <-h.exporting }()
		case <-waiting.Done():
			return backend.Errorf(backend.NotReady, "", "this export timed out waiting for earlier ones; try again")
		}
		ctx = admission.WithoutReserve(ctx)
	}
	for {
		err := from.ReadInstant(ctx, do)
		if !errors.Is(err, admission.ErrViewsInUse) {
			return err
		}
		select {
		case <-time.After(viewRetry):
		case <-waiting.Done():
			return err
		}
	}
}

// recordsAt returns the ring's records. They belong to the snapshot's point in time if the backend supports
// that.
func (h *Handler) recordsAt(ctx context.Context, at ringadmin.Instance) (*backend.ListResult, error) {
	if at, ok := at.(interface {
		Records() (*backend.ListResult, error)
	}); ok {
		return at.Records()
	}
	if records, ok := h.unchecked.(Recorder); ok {
		return records.Records(ctx, "")
	}
	return &backend.ListResult{}, nil
}

func (h *Handler) sendSnapshot(s *streamConn, r *http.Request, src *snapfile.Source, whole bool) error {
	status, err := h.cfg.Admin.Status(r.Context())
	if err != nil {
		return err
	}
	src.RingID, src.RingName, src.Agent = status.RingID, status.RingName, status.Version
	if whole {
		page, err := h.recordsAt(r.Context(), src.Instance)
		if err != nil {
			return err
		}
		for _, it := range page.Items {
			src.Records = append(src.Records, &jsonl.Entry{Key: it.Name, Value: it.Entry.Value, Record: true})
		}
	}
	setMeta(s, r, 0)
	s.Header().Set("Content-Type", "application/x-gzip")
	w := bufio.NewWriterSize(s, snapshotBuffer)
	if err := src.Write(w); err != nil {
		return err
	}
	return w.Flush()
}
