package server

import (
	"context"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

const (
	// defaultWait is the wait of a blocking query without ?wait, and maxWait is the longest allowed. A
	// random jitter of up to 1/waitSpread is added, so that queries that arrived together do not return
	// together.
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
	waitSpread  = 16
)

// waitOf returns how long a blocking query should wait. wire.ParseQuery rejects a malformed duration.
func waitOf(q url.Values) time.Duration {
	wait, err := time.ParseDuration(q.Get("wait"))
	if err != nil || wait <= 0 {
		return defaultWait
	}
	return min(wait, maxWait)
}

// waitContext returns a context that ends when a blocking query has waited long enough, or when
// the server shuts down.
func (h *Handler) waitContext(ctx context.Context, q wire.Query) (context.Context, context.CancelFunc) {
	wait := waitOf(q.Values)
	wait = fitWait(ctx, wait+rand.N(wait/waitSpread+1))
	waiting, cancel := context.WithDeadline(ctx, callerOf(ctx).start.Add(wait))
	stop := context.AfterFunc(h.ctx, cancel)
	return waiting, func() {
		stop()
		cancel()
	}
}

// fitWait shortens a wait, which counts from the arrival of the request, so that it ends in time for an answer. A request
// that times out would look like an outage.
func fitWait(ctx context.Context, wait time.Duration) time.Duration {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return wait
	}
	timeout := deadline.Sub(callerOf(ctx).start)
	return min(wait, timeout-wire.AnswerTime(timeout))
}

// blindIndex is the index that a blind caller gets. It never changes.
const blindIndex = 1

// waitBlind holds the blocking query of a blind caller until its wait expires. An immediate response would
// make the client retry in a tight loop.
func (h *Handler) waitBlind(ctx context.Context, q wire.Query) error {
	if q.Index == blindIndex {
		waiting, cancel := h.waitContext(ctx, q)
		defer cancel()
		<-waiting.Done()
	}
	return ctx.Err()
}

// await watches until the state changes or waiting ends. over reports the latter.
func await(ctx, waiting context.Context, watcher backend.Watcher, what backend.WatchQuery) (index uint64, over bool, err error) {
	// At a deadline, the watch would return the same index, as it may after a change under a prefix.
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(waiting, cancel)()
	index, err = watcher.Watch(watching, what)
	if ctx.Err() == nil && backend.CodeOf(backend.WithContextError(watching, err)) == backend.Canceled {
		return what.After, true, nil
	}
	return index, false, err
}

// withDataSlot calls read while it holds a data slot, like a request that does not block.
func (h *Handler) withDataSlot(ctx context.Context, read func() error) error {
	select {
	case h.data <- struct{}{}:
		defer func() { <-h.data }()
		return read()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// watch handles GET /v1/chord/watch, which exposes backend.Watcher's Watch.
func (h *Handler) watch(w http.ResponseWriter, r *http.Request) error {
	q, err := wire.ParseQuery(r)
	if err != nil {
		return err
	}
	if h.watcher == nil {
		return backend.Errorf(backend.Invalid, "", "the backend of this agent cannot watch; poll instead")
	}
	what := backend.WatchQuery{Key: q.Get("key"), Prefix: q.Get("prefix")}
	if what.After, _, err = q.Uint("after"); err != nil {
		return backend.Errorf(backend.Invalid, "", "Invalid after: %w", err)
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	watch := h.watcher.Watch
	if callerOf(ctx).filtered.Load() {
		watch = h.watchReadable
	}
	index, err := watch(ctx, what)
	switch {
	case err != nil && h.ctx.Err() != nil && r.Context().Err() == nil:
		return backend.Errorf(backend.NotReady, what.Key+what.Prefix, "the agent is stopping; watch again at another agent")
	case err != nil:
		return wire.ClassifyError(err, what.Key+what.Prefix, false)
	}
	return writeJSON(w, r, http.StatusOK, wire.WatchResult{Index: index})
}

// watchReadable watches a prefix of which the caller may read only a part. Its index identifies the state
// of the readable keys, and changes to other keys do not end the watch.
func (h *Handler) watchReadable(ctx context.Context, what backend.WatchQuery) (uint64, error) {
	if err := h.limits().CheckWatch(what); err != nil {
		return 0, err
	}
	a, err := h.listByState(ctx, wire.Query{Index: what.After}, backend.ListQuery{Prefix: what.Prefix})
	return a.index, err
}
