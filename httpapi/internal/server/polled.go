package server

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
)

// pollInterval is how often a polledState is read while a blocking query waits for it.
const pollInterval = time.Second

// polledState caches ring state that has no change notifications. All blocking queries share its polls. The
// index of a response is derived from its contents, like that of a listing, so a query returns only for
// changes that it can see.
type polledState[T any] struct {
	read func(ctx context.Context) (state T, index uint64, err error)
	lock chan struct{}
	// shutdown is canceled when queries must stop waiting.
	shutdown context.Context
	indexes  blocking.Indexes

	// last is guarded by lock.
	last polled[T]
}

// polled is the result of a poll. It is shared and must not be modified.
type polled[T any] struct {
	state T
	// newest is the ring's index of the newest change that the state shows, or 0.
	newest uint64
	// version counts the different states that this agent has read.
	version uint64
	began   time.Time
}

func newPolledState[T any](shutdown context.Context, read func(ctx context.Context) (T, uint64, error)) *polledState[T] {
	return &polledState[T]{shutdown: shutdown, read: read, lock: make(chan struct{}, 1)}
}

// poll returns the state as of some time after since.
func (l *polledState[T]) poll(ctx context.Context, since time.Time) (polled[T], error) {
	select {
	case l.lock <- struct{}{}:
		defer func() { <-l.lock }()
	case <-ctx.Done():
		return polled[T]{}, ctx.Err()
	}
	if l.last.began.After(since) {
		return l.last, nil
	}
	now := polled[T]{version: l.last.version, began: time.Now()}
	var err error
	if now.state, now.newest, err = l.read(ctx); err != nil {
		return polled[T]{}, err
	}
	if now.version == 0 || !reflect.DeepEqual(now.state, l.last.state) {
		now.version++
	}
	l.last = now
	return now, nil
}

// A polledView is the part of a polled state that one request asks for and may see.
type polledView[T any] func(v viewer, state T, q wire.Query) any

// render returns the response to a query and its state.
func (view polledView[T]) render(ctx context.Context, q wire.Query, p polled[T]) (any, blocking.State, error) {
	c := callerOf(ctx)
	rights, err := c.rights(ctx)
	if err != nil {
		return nil, blocking.State{}, err
	}
	body := view(viewer{rights, c}, p.state, q)
	s, err := stateOfBody(body, p.newest, p.began)
	return body, s, err
}

// stateOfBody returns the state of a JSON response.
func stateOfBody(body any, newest uint64, began time.Time) (blocking.State, error) {
	encoded, err := json.Marshal(body)
	if err != nil {
		return blocking.State{}, fmt.Errorf("encode the response: %w", err)
	}
	return blocking.State{Hash: sha256.Sum256(encoded), Newest: max(newest, 1), Read: began}, nil
}

// viewName returns the name under which the indexes of a request's view are remembered.
func viewName(r *http.Request, q wire.Query) string {
	accessor := callerOf(r.Context()).admitted.Load().Accessor
	name := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q %q", accessor, r.URL.Path, q.Values["tag"], q.Values["passing"], q.Values["node-meta"]))
	return string(name[:])
}

// await returns the response to a query and its index. For a blocking query it first waits until the response
// differs from the one that the caller has seen, or until the wait expires.
//
// Agents can disagree for a while, for example about which nodes are alive. If the caller's index comes from
// another agent and does not match, await therefore returns after one poll interval and not at once, so that a
// client that alternates between agents does not spin.
func (l *polledState[T]) await(ctx context.Context, q wire.Query, name string, view polledView[T]) (body any, index uint64, err error) {
	p, err := l.poll(ctx, time.Now())
	if err != nil {
		return nil, 0, err
	}
	body, state, err := view.render(ctx, q, p)
	if err != nil {
		return nil, 0, err
	}
	seen, current := state.Hash, l.indexes.Identifies(name, state, q.Index)
	if _, latest := l.indexes.Latest(name); !current && q.Index <= latest {
		return body, l.indexes.Above(name, state, q.Index), nil
	}
	over := time.NewTimer(waitOf(q.Values) - time.Since(callerOf(ctx).start))
	defer over.Stop()
	again := time.NewTicker(pollInterval)
	defer again.Stop()
	for expired := false; !expired; {
		select {
		case <-again.C:
			version := p.version
			if p, err = l.poll(ctx, time.Now().Add(-pollInterval/2)); err == nil && p.version != version {
				body, state, err = view.render(ctx, q, p)
			}
		case <-over.C:
			expired = true
		case <-l.shutdown.Done():
			expired = true
		case <-ctx.Done():
			err = ctx.Err()
		}
		if err != nil {
			return nil, 0, err
		}
		if state.Read = p.began; !current || state.Hash != seen {
			return body, l.indexes.Above(name, state, q.Index), nil
		}
	}
	// The caller's rights may have changed during the wait.
	if body, state, err = view.render(ctx, q, p); err != nil {
		return nil, 0, err
	}
	if state.Hash == seen {
		l.indexes.Adopt(name, state, q.Index)
		return body, q.Index, nil
	}
	return body, l.indexes.Above(name, state, q.Index), nil
}

// serveState returns a handler that responds with a view of a polled state. It supports blocking queries.
func serveState[T any](l *polledState[T], view polledView[T]) handlerFunc {
	return func(w http.ResponseWriter, r *http.Request) error {
		q, err := readUnfiltered(r)
		if err != nil {
			return err
		}
		var body any
		index := uint64(blindIndex)
		if c := callerOf(r.Context()); !c.blind {
			body, index, err = l.await(r.Context(), q, viewName(r, q), view)
		} else if err = c.h.waitBlind(r.Context(), q); err == nil {
			body, _, err = view.render(r.Context(), q, polled[T]{})
		}
		if err != nil {
			return wire.ClassifyError(err, "", false)
		}
		setIndex(w, index)
		return writeJSON(w, r, http.StatusOK, body)
	}
}

// setIndex sets the headers that Consul's clients read after a read.
func setIndex(w http.ResponseWriter, index uint64) {
	w.Header().Set("X-Consul-Index", strconv.FormatUint(index, 10))
	w.Header().Set("X-Consul-KnownLeader", "true")
	w.Header().Set("X-Consul-LastContact", "0")
}
