package feed

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
	protocol "github.com/chord-plugin/chord-plugin/chord/internal/protocol/feed"
)

// A Reader follows the changes of one key or prefix for another component. Unlike a call of Changes, it needs no
// goroutine to wait. It is not safe for concurrent use.
type Reader struct {
	feed   *Feed
	scope  protocol.Scope
	cursor *protocol.Cursor
	idle   *protocol.Idle
	// patient is the value of callRing.patient for the next call.
	patient bool

	// waiter is set from Notify until Stop.
	waiter *waiter
}

// Batch is the result of Reader.Next.
type Batch struct {
	// Keys and More are as in backend.ChangesResult.
	Keys []string
	More bool
	// First means that the reader has a new cursor, and does not know what changed before it.
	First bool
}

// NewReader returns a reader of the keys that begin with name, or only of that key if exact is set.
func (f *Feed) NewReader(name string, exact bool) *Reader {
	return &Reader{feed: f, scope: protocol.Scope{Prefix: name, Exact: exact}}
}

// Next returns the keys that have changed since the last call, without waiting for a change. If the reader has no
// cursor yet, or one that is too old, Next gets a first cursor. After an error it can be called again.
func (r *Reader) Next(ctx context.Context) (Batch, error) {
	r.Stop()
	ring := r.feed.newRing(ctx, r.scope)
	ring.patient = r.patient
	res, err := ring.changes(protocol.Query{Scope: r.scope, Cursor: r.cursor})
	if backend.CodeOf(err) == backend.TooOld {
		r.cursor = nil
		res, err = ring.changes(protocol.Query{Scope: r.scope})
	}
	if err != nil {
		r.idle = nil
		return Batch{}, err
	}
	batch := Batch{Keys: res.Keys, More: res.More, First: r.cursor == nil}
	r.cursor, r.idle, r.patient = res.Cursor, res.Idle, false
	return batch, nil
}

// Notify arranges for one call of wake once Next is worth calling again. wake must not block. It may run before
// Notify returns, and shortly after Stop.
func (r *Reader) Notify(wake func()) {
	if r.Stop(); r.idle == nil {
		wake()
		return
	}
	r.waiter = &waiter{scope: r.scope, idle: r.idle, wake: wake}
	r.feed.tails.add(r.waiter) // last, because wake may pass the reader to another goroutine
}

// Stop cancels Notify, and moves the cursor past the entries that were out of scope in the meantime.
func (r *Reader) Stop() {
	if r.waiter == nil {
		return
	}
	r.feed.tails.remove(r.waiter)
	r.cursor, r.patient = r.cursor.Skip(r.idle, r.waiter.quiet), r.patient || r.waiter.lags
	r.waiter = nil
}
