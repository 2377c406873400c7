package server

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/wire"
	"github.com/chord-plugin/chord-plugin/internal/base/connlimit"
	"github.com/chord-plugin/chord-plugin/internal/base/preflight"
)

// Every request passes the gate in this order: find the route, check its requirement, take a slot, run the
// handler, write the audit log. An unauthorized caller therefore costs no slot, no memory for a body and no
// work in the ring. A handler reaches the keys through aclBackend, which checks the caller's current rights
// again for each key.

const (
	// writeGrace is how long the server may take to send a response after the request's deadline.
	writeGrace = 30 * time.Second
	// refusalDrain is how long the server reads and discards the body of a rejected request after it has
	// sent the response. A client that sends the whole request before it reads then still receives the
	// response.
	refusalDrain = 2 * time.Second
	// statusTimeout bounds the wait for the ring's tokens when an operator asks about a node.
	statusTimeout = 5 * time.Second
)

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c := h.identify(r)
	r = r.WithContext(context.WithValue(wire.WithDatacenter(r.Context(), h.cfg.Datacenter), callerKey{}, c))
	if p := preflight.FromContext(r.Context()); p != nil {
		h.preflight(r, c, p)
		return
	}
	h.requests.Add(1)
	rec := &statusRecorder{ResponseWriter: w, caller: c}
	boundBody(rec, r, h.cfg.RequestTimeout)
	if served := h.dispatch(rec, r, c); r.ContentLength != 0 && (!served || c.endpoint.lane == streamLane && rec.status != http.StatusOK) {
		drain(rec, r)
	}
	if h.cfg.Observe != nil && rec.status > 0 {
		h.observe(r, c, rec.status)
	}
	if h.log.IsDebug() {
		h.log.Debug("request", "method", wire.Clip(r.Method, 16), "path", c.loggedPath(r), "status", rec.status, "took", time.Since(c.start), "from", r.RemoteAddr)
	}
}

// dispatch takes a request through the gate. It reports whether the request reached its handler.
func (h *Handler) dispatch(w http.ResponseWriter, r *http.Request, c *caller) (served bool) {
	endpoints, name := h.router.match(r.URL.Path)
	c.endpoint, c.name = choose(endpoints, r.Method, c.query), name
	aborted := false
	defer func() { c.writeAudit(w.Header(), aborted) }()
	timeout, err := h.validate(r, c)
	if err == nil && c.endpoint == nil {
		prepareRefusal(w, r)
		unrouted(w, r, endpoints)
		return false
	}
	if err == nil {
		err = c.admit(r.Context(), timeout)
	}
	if err == nil {
		var slots chan struct{}
		if slots, err = c.takeSlot(r.Context()); err == nil {
			defer func() { <-slots }()
			defer connlimit.Release(r.Context())
		} else {
			h.refused.Add(1)
		}
	}
	if err != nil {
		prepareRefusal(w, r)
		wire.WriteError(w, wire.ClassifyError(err, "", false))
		return false
	}
	if c.endpoint.method == http.MethodGet {
		skipBody(w, r)
	}
	aborted = true // A handler panics to abort a response that it has begun.
	err = h.runWithinBudget(w, r, c, timeout)
	aborted = false
	if err != nil {
		wire.WriteError(w, wire.ClassifyError(err, "", !wire.IsRead(r.Method)))
	}
	return true
}

// validate rejects a request that is invalid regardless of its token. Otherwise it returns the request's
// timeout.
func (h *Handler) validate(r *http.Request, c *caller) (time.Duration, error) {
	if err := h.checkOrigin(r); err != nil {
		return 0, err
	}
	if err := checkKeyHeader(r, c.name); err != nil || c.endpoint == nil {
		return 0, err
	}
	asked := r.Header.Get(wire.HeaderTimeout)
	if asked == "" || c.endpoint.lane == streamLane {
		return c.defaultTimeout(), nil
	}
	d, err := time.ParseDuration(asked)
	if err != nil || d <= 0 {
		return 0, backend.Errorf(backend.Invalid, "", "Invalid %s %q: give a duration above 0, for example 1.5s", wire.HeaderTimeout, wire.Clip(asked, 64))
	}
	return min(d, c.maxTimeout()), nil
}

// admit checks the requirement that the route declares. The timeout matters only while the agent does not
// know the ring's tokens.
func (c *caller) admit(ctx context.Context, timeout time.Duration) error {
	switch c.endpoint.lane {
	case statusLane, pageLane:
		timeout = min(timeout, statusTimeout)
	case leaveLane: // A member leaves even if the caller has stopped waiting.
		ctx, timeout = context.WithoutCancel(ctx), statusTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, min(timeout, c.h.cfg.RequestTimeout))
	defer cancel()
	return c.endpoint.requires(ctx, c)
}

// run calls the handler of an admitted request.
func (h *Handler) run(w http.ResponseWriter, r *http.Request, c *caller, timeout time.Duration) error {
	a := c.endpoint.serve(h, c.name)
	if c.endpoint.lane == streamLane {
		return a(w, r)
	}
	w.Header().Set(wire.HeaderTimeout, timeout.String())
	// A client that reads or sends slowly must not keep its slot forever. A ResponseWriter
	// without deadlines is not a connection, so there is nothing to bound.
	deadline := c.start.Add(timeout)
	_ = http.NewResponseController(w).SetWriteDeadline(deadline.Add(writeGrace))
	boundBody(w, r, min(timeout, h.cfg.RequestTimeout))
	ctx, cancel := context.WithDeadline(r.Context(), deadline)
	defer cancel()
	if h.resolver == nil || !c.blocks() {
		return a(w, r.WithContext(ctx))
	}
	// A blocking query is interrupted when its token changes. It resumes if the route still admits the
	// caller, because Consul's clients treat a single 403 as the loss of their lock.
	for {
		followed, stop := h.resolver.Follow(ctx, c.secret)
		err := a(w, r.WithContext(followed))
		interrupted := followed.Err() != nil && ctx.Err() == nil
		stop()
		if err == nil || !interrupted || c.lacks > 0 {
			return err
		}
		if err := c.endpoint.requires(ctx, c); err != nil {
			return err
		}
	}
}

// preflight decides whether the web UI may serve a request.
func (h *Handler) preflight(r *http.Request, c *caller, p *preflight.Decision) {
	endpoints, _ := h.pageRouter.match(r.URL.Path)
	if c.endpoint = choose(endpoints, r.Method, c.query); c.endpoint == nil {
		return
	}
	if p.Err = h.checkOrigin(r); p.Err == nil {
		p.Err = c.admit(r.Context(), statusTimeout)
	}
	if p.Admitted = p.Err == nil; !p.Admitted {
		p.Err = wire.ClassifyError(p.Err, "", false)
		c.log(wire.BackendError(p.Err))
	}
}

// boundBody sets the deadline for reading the body of r.
func boundBody(w http.ResponseWriter, r *http.Request, timeout time.Duration) {
	if r.ContentLength != 0 {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(timeout))
	}
}

// prepareRefusal keeps a client from holding on to a request that no handler serves.
func prepareRefusal(w http.ResponseWriter, r *http.Request) {
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(writeGrace))
	skipBody(w, r)
}

// skipBody keeps net/http from waiting for an unread body before it sends the response. The price is that
// the connection cannot be reused. Over HTTP/2, it keeps net/http from buffering the body.
func skipBody(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.ContentLength == 0:
	case r.ProtoMajor == 1:
		w.Header().Set("Connection", "close")
	default:
		_ = r.Body.Close() // It cannot fail.
	}
}

// drain flushes a rejection and then discards the request's body for a short time. Closing a connection
// with unread data would reset it, and the client could lose the response.
func drain(w http.ResponseWriter, r *http.Request) {
	conn := http.NewResponseController(w)
	if r.ProtoMajor != 1 || conn.SetReadDeadline(time.Now().Add(refusalDrain)) != nil {
		return
	}
	// With "Expect: 100-continue" the client sends nothing after a refusal.
	if r.Header.Get("Expect") == "" && conn.Flush() == nil {
		_, _ = io.CopyN(io.Discard, r.Body, maxDrain)
	}
}

// statusRecorder records the status of a response, adds the ACL headers, and charges the body to the
// budget. It discards a response that does not fit.
type statusRecorder struct {
	http.ResponseWriter
	caller *caller
	status int
}

func (r *statusRecorder) WriteHeader(status int) {
	if r.status == 0 {
		r.caller.keepShare()
		if length := r.Header().Get("Content-Length"); length != "" && status == http.StatusOK {
			size, _ := strconv.Atoi(length) // The handler has formatted it.
			_ = r.caller.holdResponse(size) // A failure sets lacks.
		}
		if r.caller.lacks > 0 {
			return
		}
		r.caller.received = nil
		r.caller.body.release() // A client that does not read its response must not hold up uploads.
		r.status = status
		r.caller.setACLHeaders(r.Header())
	}
	r.ResponseWriter.WriteHeader(status)
}

func (r *statusRecorder) Write(b []byte) (int, error) {
	if r.status == 0 && r.caller.lacks == 0 {
		r.WriteHeader(http.StatusOK)
	}
	if r.caller.lacks > 0 {
		return 0, errNoRoom
	}
	return r.caller.response.send(r.ResponseWriter, b)
}

// Unwrap lets http.ResponseController reach the connection.
func (r *statusRecorder) Unwrap() http.ResponseWriter { return r.ResponseWriter }
