package server

import (
	"errors"
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/opentx"
)

const (
	// maxOpenTx is how many interactive transactions may be open at once. Each buffers its writes, up to
	// backend.MaxTxSize, and all of them together up to opentx.MaxBytes.
	maxOpenTx = 256
	// txIdle is how long a transaction may be idle before it is rolled back. It is long because the client
	// may do slow work between requests.
	txIdle = 10 * time.Minute
)

// beginTx handles POST /v1/chord/tx/begin.
func (h *Handler) beginTx(w http.ResponseWriter, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	id, err := h.txs.Begin(r.Context(), func() (backend.Tx, error) {
		return h.txns().Begin(r.Context(), backend.TxOptions{ReadOnly: q.Has("read_only")})
	})
	switch {
	case errors.Is(err, opentx.ErrClosed):
		return backend.Errorf(backend.Closed, "", "the agent is stopping; begin the transaction at another agent")
	case errors.Is(err, opentx.ErrFull):
		return backend.Errorf(backend.NotReady, "", "%d transactions are open, the limit; commit them or roll them back, or try again", maxOpenTx)
	case err != nil:
		return wire.ClassifyError(err, "", false)
	}
	return writeJSON(w, r, http.StatusOK, wire.TxBegun{ID: id})
}

// inTx adapts a handler that works in the transaction that ?id names. If last is set, the request ends the
// transaction.
func inTx(last bool, do func(h *Handler, w http.ResponseWriter, r *http.Request, q wire.Query, tx backend.Tx) error) func(*Handler, string) handlerFunc {
	return capable(backend.CanTransact, func(h *Handler, w http.ResponseWriter, r *http.Request) error {
		q, err := wire.ParseQuery(r)
		if err != nil {
			return err
		}
		tx, done, err := h.txs.Use(q.Get("id"), last)
		if err != nil {
			return backend.Errorf(backend.TxnDone, "", "the transaction is not open: it was committed or rolled back, was idle for %v, or was begun at another agent; begin a new one", txIdle)
		}
		defer done()
		return do(h, w, r, q, tx)
	})
}

func (h *Handler) txGet(w http.ResponseWriter, r *http.Request, q wire.Query, tx backend.Tx) error {
	key := q.Get("key")
	e, err := tx.Get(r.Context(), key)
	if err != nil {
		return wire.ClassifyError(err, key, false)
	}
	if e == nil {
		setMeta(w, r, 0)
		wire.WriteBody(w, http.StatusNotFound, nil)
		return nil
	}
	return writeJSON(w, r, http.StatusOK, []wire.Entry{wire.NewEntry(e)})
}

func (h *Handler) txList(w http.ResponseWriter, r *http.Request, q wire.Query, tx backend.Tx) error {
	query, err := q.ListQuery()
	if err != nil {
		return err
	}
	page, err := h.listPage(r.Context(), tx, query)
	if err != nil {
		return err
	}
	return writePage(w, r, page)
}

func (h *Handler) txPut(w http.ResponseWriter, r *http.Request, q wire.Query, tx backend.Tx) error {
	key := q.Get("key")
	opts, err := q.PutOptions()
	if err != nil {
		return err
	}
	if opts.If, err = q.Condition(); err != nil {
		return err
	}
	value, err := h.readValue(w, r, key)
	if err != nil {
		return err
	}
	return writeBuffered(w, r, key, tx.Put(r.Context(), key, value, opts))
}

func (h *Handler) txDelete(w http.ResponseWriter, r *http.Request, q wire.Query, tx backend.Tx) error {
	key := q.Get("key")
	var opts backend.DeleteOptions
	var err error
	if opts.Fence, err = q.Fence(); err != nil {
		return err
	}
	if opts.If, err = q.Condition(); err != nil {
		return err
	}
	return writeBuffered(w, r, key, tx.Delete(r.Context(), key, opts))
}

func (h *Handler) txCommit(w http.ResponseWriter, r *http.Request, _ wire.Query, tx backend.Tx) error {
	return writeDone(w, r, "", tx.Commit(r.Context()))
}

func (h *Handler) txRollback(w http.ResponseWriter, r *http.Request, _ wire.Query, tx backend.Tx) error {
	return writeDone(w, r, "", tx.Rollback(r.Context()))
}

// writeBuffered is like writeDone for a write that a transaction buffers. Before Commit, a failed write has
// changed nothing, even after a timeout.
func writeBuffered(w http.ResponseWriter, r *http.Request, key string, err error) error {
	if err != nil {
		return wire.ClassifyError(err, key, false)
	}
	return writeDone(w, r, key, nil)
}

// writeDone writes true if err is nil, and otherwise returns err as an error about key.
func writeDone(w http.ResponseWriter, r *http.Request, key string, err error) error {
	if err != nil {
		return wire.ClassifyError(err, key, true)
	}
	return writeJSON(w, r, http.StatusOK, true)
}
