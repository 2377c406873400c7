package server

import (
	"context"
	"encoding/base64"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/httpapi/internal/blocking"
	"github.com/chord-plugin/chord-plugin/internal/admission"
)

// All request bodies share one budget of bytes, and all responses another. A request is charged for the bytes that
// it has in memory, and waits its turn if they do not fit.
//
// A body is charged as it arrives (see share.extend). A response is charged once its size is known, which for a
// transaction or a pop is before the change (see caller.meter). If it does not fit, the request drops it, waits for
// that many bytes, and runs again (see Handler.runWithinBudget).
//
// Requests cannot deadlock, because they wait in one order: for the body, for the response, for a listing slot.
//
// The operator's routes use neither budget. Their few slots bound them.

const (
	maxBodyBytes     = 64 << 20
	maxResponseBytes = 128 << 20
	// freeBytes is the size up to which a body or a response needs no share. Locks, sessions and small keys
	// thus never wait for large transfers.
	freeBytes = 16 << 10
	// While others wait for a budget, a client that holds a share must move stallBytes in every stallTime.
	stallBytes = 256 << 10
	stallTime  = 5 * time.Second
)

// errNoRoom ends an attempt whose response does not fit into the budget.
var errNoRoom = backend.Errorf(backend.NotReady, "", "too many large responses are in progress at this node; try again")

// A budget bounds the bytes that requests hold together.
type budget struct {
	// of names what the bytes belong to.
	of   string
	free *semaphore.Weighted
	// largest is the most that one request is charged. Four such requests leave a sixteenth for others.
	largest int64
	waiting atomic.Int64
	// partial bounds the shares that may have to grow, to half of the budget.
	partial *semaphore.Weighted

	mu     sync.Mutex
	common map[*blocking.Body]*commonShare
}

// A commonShare is the part of a budget that all senders of one listing hold together.
type commonShare struct {
	held    int64
	senders int
}

func newBudget(of string, bytes int64) *budget {
	return &budget{
		of: of, free: semaphore.NewWeighted(bytes), partial: semaphore.NewWeighted(bytes / 2), largest: bytes * 15 / 64,
		common: map[*blocking.Body]*commonShare{},
	}
}

// A share is the part of a budget that one request holds. Without a budget, it grants everything.
type share struct {
	budget *budget
	held   atomic.Int64
	// partial is how much the share holds of budget.partial.
	partial int64
	// joined is set while a commonShare covers the response.
	joined bool
}

// cost returns how much of the budget the given number of bytes takes.
func (s *share) cost(bytes int64) int64 {
	if s.budget == nil || s.joined || bytes <= freeBytes {
		return 0
	}
	return min(bytes, s.budget.largest)
}

// grow raises the share to the given size, if that is possible without waiting.
func (s *share) grow(bytes int64) bool {
	if more := s.cost(bytes) - s.held.Load(); more > 0 {
		if !s.budget.free.TryAcquire(more) {
			return false
		}
		s.held.Add(more)
	}
	return true
}

// await raises the share to the given size, and waits its turn if necessary.
func (s *share) await(ctx context.Context, bytes int64) error {
	if s.grow(bytes) {
		return nil
	}
	more := s.cost(bytes) - s.held.Load()
	s.budget.waiting.Add(1)
	defer s.budget.waiting.Add(-1)
	if s.budget.free.Acquire(ctx, more) != nil {
		return backend.Errorf(backend.NotReady, "", "too many large %s are in progress at this node, and this request timed out waiting for them; try again", s.budget.of)
	}
	s.held.Add(more)
	return nil
}

// extend raises the share of a body that is still arriving, and may grow to total. If such bodies could take the
// whole budget, they would wait for each other forever. Beyond half of it, a body therefore waits for room for its
// total, and so needs nothing more to finish.
func (s *share) extend(ctx context.Context, bytes, total int64) error {
	more := s.cost(bytes) - s.held.Load()
	if more <= 0 {
		return nil
	}
	if s.budget.partial.TryAcquire(more) {
		s.partial += more
		if s.grow(bytes) {
			return nil
		}
	}
	if err := s.await(ctx, total); err != nil {
		return err
	}
	s.settle(total)
	return nil
}

// settle lowers a share that will not grow anymore to the given size.
func (s *share) settle(bytes int64) {
	if s.partial > 0 {
		s.budget.partial.Release(s.partial)
		s.partial = 0
	}
	if spare := s.held.Load() - s.cost(bytes); spare > 0 {
		s.held.Add(-spare)
		s.budget.free.Release(spare)
	}
}

// join charges an encoded listing once for all requests that send it, until each has called leave. If the first
// sender finds no room, join does nothing, and the response is charged like any other.
func (s *share) join(body *blocking.Body, bytes int64) (leave func()) {
	if s.cost(bytes) == 0 {
		return func() {}
	}
	b := s.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	common := b.common[body]
	switch {
	case common != nil:
		s.release()
	case s.grow(bytes):
		common = &commonShare{held: s.held.Swap(0)}
		b.common[body] = common
	default:
		return func() {}
	}
	common.senders++
	s.joined = true
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		s.joined = false
		if common.senders--; common.senders == 0 {
			delete(b.common, body)
			b.free.Release(common.held)
		}
	}
}

func (s *share) release() {
	if held := s.held.Swap(0); held > 0 {
		s.budget.free.Release(held)
	}
}

// transfer calls move, which reads or writes up to stallBytes. If the client stalls while others wait for the
// budget, transfer makes move fail by expiring its deadline.
func (s *share) transfer(setDeadline func(time.Time) error, move func()) {
	if s.held.Load() == 0 && !s.joined {
		move()
		return
	}
	var mu sync.Mutex // The deadline must not change once the connection may serve another request.
	var timer *time.Timer
	mu.Lock()
	timer = time.AfterFunc(stallTime, func() {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case timer == nil:
		case s.budget.waiting.Load() > 0:
			_ = setDeadline(time.Now()) // It fails only if there is no connection that could stall.
		default:
			timer.Reset(stallTime / 10)
		}
	})
	mu.Unlock()
	defer func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	}()
	move()
}

// send writes a part of the response that the share is for.
func (s *share) send(w http.ResponseWriter, b []byte) (sent int, err error) {
	if s.held.Load() == 0 && !s.joined {
		return w.Write(b)
	}
	for sent < len(b) && err == nil {
		s.transfer(http.NewResponseController(w).SetWriteDeadline, func() {
			var n int
			n, err = w.Write(b[sent:min(sent+stallBytes, len(b))])
			sent += n
		})
	}
	return sent, err
}

// holdResponse charges a response of the given size. If it returns an error, the handler must return it, and the
// gate runs the handler again. The response to a change is always sent.
func (c *caller) holdResponse(bytes int) error {
	if c.response.grow(int64(bytes)) || !c.repeatable() {
		return nil
	}
	c.lacks = int64(bytes)
	return errNoRoom
}

// repeatable reports whether the request changes nothing, so that its handler may run again.
func (c *caller) repeatable() bool {
	return c.endpoint.method == http.MethodGet || c.endpoint.lane == txReadLane || c.audit.onlyReads
}

// meter is like holdResponse for a call of the backend that is still in progress; see admission.WithMeter.
func (c *caller) meter(bytes int) error {
	c.lacks = 0
	encoded := int64(base64.StdEncoding.EncodedLen(bytes))
	if c.response.grow(encoded) {
		return nil
	}
	c.lacks = encoded
	return errNoRoom
}

// metered returns the context for a call that returns values.
func metered(ctx context.Context) context.Context {
	return admission.WithMeter(ctx, callerOf(ctx).meter)
}

// runWithinBudget runs the handler of an admitted request until its response fits into the budget.
func (h *Handler) runWithinBudget(w http.ResponseWriter, r *http.Request, c *caller, timeout time.Duration) error {
	if c.endpoint.lane < operatorLane {
		c.body.budget, c.response.budget = h.bodies, h.responses
		defer c.body.release()
		defer c.response.release()
	}
	err := h.run(w, r, c, timeout)
	for c.lacks > 0 {
		need := 2 * c.lacks // The values and their encoding are in memory together.
		c.lacks, c.audit.operations = 0, nil
		c.response.release()
		clear(w.Header())
		if c.received == nil {
			skipBody(w, r)
		}
		ctx, cancel := context.WithTimeout(r.Context(), min(time.Until(c.start.Add(timeout)), h.cfg.RequestTimeout))
		err = c.response.await(ctx, need)
		if cancel(); err != nil {
			return err
		}
		if c.blocks() { // It must not keep the share if it goes back to waiting.
			c.unused = time.AfterFunc(stallTime, c.response.release)
		}
		err = h.run(w, r, c, timeout)
		c.keepShare()
	}
	return err
}

// keepShare stops the timer that takes back the share of a repeated blocking query.
func (c *caller) keepShare() {
	if c.unused != nil {
		c.unused.Stop()
	}
}
