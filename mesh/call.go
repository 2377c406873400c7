package mesh

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/chord/ring"
)

// call is an outgoing call that is waiting for its response.
type call struct {
	to     ring.Node
	via    *Conn
	done   chan struct{} // receives one token once the fields below are set
	kind   kind          // kind of the response; 0 if the connection was lost
	body   []byte
	pooled *[]byte // owns body, unless keep is set
	keep   bool    // the caller keeps the body, so it must not be pooled
}

var bodies = sync.Pool{New: func() any { return new([]byte) }}

// copyBody copies b into a pooled buffer.
func copyBody(b []byte) *[]byte {
	p := bodies.Get().(*[]byte)
	*p = append((*p)[:0], b...)
	return p
}

func releaseBody(p *[]byte) {
	if cap(*p) <= maxIdleBuffer {
		bodies.Put(p)
	}
}

// pendingCalls holds the calls that are waiting for a response, by request ID. IDs start at a random value,
// so that a response meant for an earlier process matches no call.
type pendingCalls struct {
	mu   sync.Mutex
	next uint64
	m    map[uint64]*call
}

func (p *pendingCalls) add(c *call) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.m) >= maxPendingCalls {
		return 0, fmt.Errorf("%w: %d calls are waiting for a response", ErrQueueFull, maxPendingCalls)
	}
	p.next++
	p.m[p.next] = c
	return p.next, nil
}

// remove removes a call and reports whether it was still pending.
func (p *pendingCalls) remove(id uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	_, ok := p.m[id]
	delete(p.m, id)
	return ok
}

// Call sends a request of type t, waits for the response, and decodes it into resp. A nil resp discards the
// response. A []byte request or *[]byte response is sent as is, and other values are encoded as msgpack.
//
// ctx must have a deadline. The remaining time, capped at one hour, is sent with the request, and the
// handler's context ends when ctx does.
//
// Call returns the following errors:
//
//   - A *RemoteError for the handler's error, or for ErrBusy.
//   - ErrNoRoute, ErrQueueFull, ErrTooLarge or ErrNoDeadline if the request was not delivered. A Repeatable
//     request may have been delivered by an earlier attempt.
//   - ErrConnLost or ctx's error if the request may or may not have been executed.
//   - ErrMalformed if the response cannot be decoded into resp.
func (m *Mesh) Call(ctx context.Context, to ring.Node, t Type, req, resp any) error {
	deadline, ok := ctx.Deadline()
	if !ok {
		return fmt.Errorf("call %d to %s: %w", t, to, ErrNoDeadline)
	}
	timeout := min(time.Until(deadline), maxCallTime)
	err := ctx.Err()
	if err == nil && timeout <= 0 {
		err = context.DeadlineExceeded
	}
	if err != nil {
		return fmt.Errorf("call %d to %s: not sent: %w", t, to, err)
	}
	o := outgoing{kind: kindRequest, typ: t, timeout: timeout}
	if b, ok := req.([]byte); ok {
		o.body, o.bin = b, true
	} else {
		p := encoders.Get().(*encoder)
		defer p.release()
		if o.body, err = p.encode(req); err != nil {
			return fmt.Errorf("call %d to %s: %w", t, to, err)
		}
	}
	if to == m.node {
		return m.callSelf(ctx, &o, resp)
	}
	c, ok := m.idleCalls.Get().(*call)
	if !ok {
		c = &call{done: make(chan struct{}, 1)}
	}
	_, c.keep = resp.(*[]byte)
	err = m.roundTrip(ctx, c, to, &o)
	if err == nil {
		err = c.result(resp)
	}
	if c.pooled != nil {
		releaseBody(c.pooled)
	}
	*c = call{done: c.done}
	m.idleCalls.Put(c)
	if err != nil {
		return fmt.Errorf("call %d to %s: %w", t, to, err)
	}
	return nil
}

// roundTrip sends the request and waits for the response. When it returns, no other goroutine refers to c.
func (m *Mesh) roundTrip(ctx context.Context, c *call, to ring.Node, o *outgoing) error {
	c.to = to
	c.via, o.relay = m.route(to)
	if c.via == nil {
		return m.noRoute()
	}
	var err error
	if o.request, err = m.pending.add(c); err != nil {
		return err
	}
	if err := c.via.enqueue(o); err != nil {
		if !m.pending.remove(o.request) {
			<-c.done
		}
		if errors.Is(err, errConnClosed) {
			err = m.noRoute() // not sent: the connection has just closed
		}
		return err
	}
	if m.await(ctx, c, o) {
		return nil
	}
	if !m.pending.remove(o.request) {
		<-c.done // the response arrived after all
		return nil
	}
	// Best effort: the handler's context has the deadline anyway.
	_ = c.via.enqueue(&outgoing{kind: kindCancel, request: o.request, relay: o.relay})
	return ctx.Err()
}

// result decodes the response into resp.
func (c *call) result(resp any) error {
	switch c.kind {
	case kindResponse:
		return decodeResponse(c.body, resp)
	case kindUndeliverable:
		return fmt.Errorf("%w: reported by a relay", ErrNoRoute)
	case kindFailure:
		e := new(RemoteError)
		if err := Unmarshal(c.body, e); err != nil {
			return err
		}
		return e
	}
	return ErrConnLost
}

// decodeResponse decodes a body that the caller owns.
func decodeResponse(body []byte, resp any) error {
	switch p := resp.(type) {
	case nil:
		return nil
	case *[]byte:
		b, err := unwrapBin(body)
		if err == nil {
			*p = b
		}
		return err
	}
	return Unmarshal(body, resp)
}

// completeCall passes a response to the call that is waiting for it, if there is one.
func (m *Mesh) completeCall(from ring.Node, f frame) {
	m.pending.mu.Lock()
	c := m.pending.m[f.request]
	// kindUndeliverable comes from a relay rather than from the destination.
	if c == nil || c.to != from && f.kind != kindUndeliverable {
		m.pending.mu.Unlock()
		m.stats.lateResponses.Add(1)
		return
	}
	delete(m.pending.m, f.request)
	m.pending.mu.Unlock()
	c.kind = f.kind
	if c.keep {
		c.body = append([]byte(nil), f.body...)
	} else {
		c.pooled = copyBody(f.body)
		c.body = *c.pooled
	}
	c.done <- struct{}{}
}

// failCalls fails the calls that were sent over a lost connection.
func (m *Mesh) failCalls(via *Conn) {
	m.pending.mu.Lock()
	defer m.pending.mu.Unlock()
	for id, c := range m.pending.m {
		if c.via == via {
			delete(m.pending.m, id)
			c.kind = 0
			c.done <- struct{}{}
		}
	}
}
