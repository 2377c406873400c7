package agent

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The kinds of calls, as in httpapi.Kinds. Only reads and writes count toward latency in the web UI and the
// dashboard.
const (
	kindRead  = "read"
	kindWrite = "write"
	kindWait  = "wait"
	kindOther = "other"
)

// slowCall is the time after which a canceled call counts as a failure of the node. A host that cancels
// sooner has lost interest, for example because its own client has disconnected.
const slowCall = time.Second

// Hosted is a node as its host sees it. It counts the host's calls in the same metrics as HTTP requests. Every
// path of the plugin protocol, and an embedded host, ends in these methods. The HTTP API uses the Node
// directly, so nothing is counted twice.
type Hosted struct {
	*Node
	calls callCounter
}

// ForHost returns the backend to give to the host.
func (n *Node) ForHost() *Hosted { return &Hosted{n, n.metrics.observeRequest} }

// callCounter records a completed call under an HTTP status.
type callCounter func(kind string, status int, took time.Duration)

// count records a call that started at began. It is meant to be deferred, so it takes the address of the
// call's error.
func (c callCounter) count(ctx context.Context, kind string, began time.Time, err *error) {
	took := time.Since(began)
	c(kind, callStatus(ctx, kind, took, *err), took)
}

// callStatus classifies the result of a call: 200 for success, 400 for a refusal that the host caused or must
// expect, such as a conflict, and 500 for a failure of the node or the ring.
func callStatus(ctx context.Context, kind string, took time.Duration, err error) int {
	switch {
	case err == nil, kind == kindWait && ctx.Err() != nil: // a wait normally ends with its context
		return http.StatusOK
	case took < slowCall && (errors.Is(ctx.Err(), context.Canceled) || errors.Is(err, backend.ErrCanceled)):
		return http.StatusBadRequest
	}
	switch code := backend.CodeOf(err); code {
	case backend.NoQuorum, backend.Canceled, backend.UnknownOutcome, backend.NotReady, backend.Closed, backend.Internal:
	default:
		if code.Known() {
			return http.StatusBadRequest
		}
	}
	return http.StatusInternalServerError
}

// Get implements backend.Backend.
func (h *Hosted) Get(ctx context.Context, key string, opts backend.GetOptions) (_ *backend.Entry, err error) {
	defer h.calls.count(ctx, kindRead, time.Now(), &err)
	return h.Node.Get(ctx, key, opts)
}

// Put implements backend.Backend.
func (h *Hosted) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (_ uint64, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.Put(ctx, key, value, opts)
}

// Delete implements backend.Backend.
func (h *Hosted) Delete(ctx context.Context, key string, opts backend.DeleteOptions) (err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.Delete(ctx, key, opts)
}

// Pop implements backend.Backend.
func (h *Hosted) Pop(ctx context.Context, key string) (_ *backend.Entry, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.Pop(ctx, key)
}

// PopItem implements backend.Backend.
func (h *Hosted) PopItem(ctx context.Context) (_ *backend.Entry, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.PopItem(ctx)
}

// List implements backend.Backend.
func (h *Hosted) List(ctx context.Context, q backend.ListQuery) (_ *backend.ListResult, err error) {
	defer h.calls.count(ctx, kindRead, time.Now(), &err)
	return h.Node.List(ctx, q)
}

// Txn implements backend.Transactional.
func (h *Hosted) Txn(ctx context.Context, ops []backend.TxnOp) (_ *backend.TxnResult, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.Txn(ctx, ops)
}

// Fence implements backend.Fencer.
func (h *Hosted) Fence(ctx context.Context, f backend.Fence) (err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.Fence(ctx, f)
}

// CreateSession implements backend.Sessions.
func (h *Hosted) CreateSession(ctx context.Context, opts backend.SessionOptions) (_ *backend.Session, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.CreateSession(ctx, opts)
}

// RenewSession implements backend.Sessions.
func (h *Hosted) RenewSession(ctx context.Context, id string) (_ *backend.Session, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.RenewSession(ctx, id)
}

// DestroySession implements backend.Sessions.
func (h *Hosted) DestroySession(ctx context.Context, id string) (err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.DestroySession(ctx, id)
}

// Session implements backend.Sessions.
func (h *Hosted) Session(ctx context.Context, id string) (_ *backend.Session, err error) {
	defer h.calls.count(ctx, kindRead, time.Now(), &err)
	return h.Node.Session(ctx, id)
}

// Sessions implements backend.Sessions.
func (h *Hosted) Sessions(ctx context.Context) (_ []*backend.Session, err error) {
	defer h.calls.count(ctx, kindRead, time.Now(), &err)
	return h.Node.Sessions(ctx)
}

// Lock implements backend.Locker.
func (h *Hosted) Lock(ctx context.Context, opts backend.LockOptions) (_ backend.Lock, err error) {
	defer h.calls.count(ctx, kindWait, time.Now(), &err)
	return h.Node.Lock(ctx, opts)
}

// TryLock implements backend.TryLocker.
func (h *Hosted) TryLock(ctx context.Context, opts backend.LockOptions) (_ backend.Lock, err error) {
	defer h.calls.count(ctx, kindWrite, time.Now(), &err)
	return h.Node.TryLock(ctx, opts)
}

// Watch implements backend.Watcher.
func (h *Hosted) Watch(ctx context.Context, q backend.WatchQuery) (_ uint64, err error) {
	defer h.calls.count(ctx, kindWait, time.Now(), &err)
	return h.Node.Watch(ctx, q)
}

// Changes implements backend.ChangeFeed.
func (h *Hosted) Changes(ctx context.Context, q backend.ChangesQuery) (_ *backend.ChangesResult, err error) {
	kind := kindRead
	if q.Cursor != "" && q.Wait > 0 {
		kind = kindWait
	}
	defer h.calls.count(ctx, kind, time.Now(), &err)
	return h.Node.Changes(ctx, q)
}

// Begin implements backend.Transactional.
func (h *Hosted) Begin(ctx context.Context, opts backend.TxOptions) (_ backend.Tx, err error) {
	defer h.calls.count(ctx, kindOther, time.Now(), &err)
	tx, err := h.Node.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return &hostedTx{tx, h.calls}, nil
}

// hostedTx counts the calls of a transaction that reach the ring. Writes are buffered, and count once, as the
// commit.
type hostedTx struct {
	backend.Tx
	calls callCounter
}

func (t *hostedTx) Get(ctx context.Context, key string) (_ *backend.Entry, err error) {
	defer t.calls.count(ctx, kindRead, time.Now(), &err)
	return t.Tx.Get(ctx, key)
}

func (t *hostedTx) List(ctx context.Context, q backend.ListQuery) (_ *backend.ListResult, err error) {
	defer t.calls.count(ctx, kindRead, time.Now(), &err)
	return t.Tx.List(ctx, q)
}

func (t *hostedTx) Commit(ctx context.Context) (err error) {
	defer t.calls.count(ctx, kindWrite, time.Now(), &err)
	return t.Tx.Commit(ctx)
}
