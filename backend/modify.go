package backend

import (
	"bytes"
	"cmp"
	"context"
	"time"

	"github.com/chord-plugin/chord-plugin/internal/base/grace"
)

// Modify replaces the value of key with the result of change, and returns the value that it has stored. change receives
// the current entry, or nil if the key does not exist. If it returns an error, Modify stores nothing and returns that
// error.
//
// The write is a compare-and-set with the given options, whose If must be zero. Where Flags or ExpiresAfter is zero, the
// key keeps its own, and its lifetime begins again. If another writer comes first, or the store is unavailable, Modify
// calls change again, until ctx ends. change should therefore have no side effects.
//
// Concurrent calls with the same b, key and fence share one read and one write, so more callers get more done. Each
// change runs in its caller's goroutine, and receives the result of the one before. Such an entry has not been stored
// yet, and its ModifyIndex is greater than that of any stored one. b sees the values of only one caller's context.
//
// Modify never applies a change twice. If it cannot tell whether its write has taken effect, it fails with
// UnknownOutcome, and the change has then been applied once or not at all. After any other error, it has not been
// applied. A write that has begun may take up to a second longer than ctx, so that a cancellation does not leave its
// outcome unknown.
func Modify(ctx context.Context, b Backend, key string, opts PutOptions, change func(old *Entry) ([]byte, error)) ([]byte, error) {
	if _, isSet := opts.If.Index(); isSet {
		return nil, Errorf(Invalid, key, "Modify sets the condition itself; leave PutOptions.If zero, and check the entry in the function")
	}
	if err := CheckContext(ctx, key); err != nil {
		return nil, err
	}
	m := &modifier{store: b, key: key, opts: opts, change: change, patience: firstPatience}
	m.seat = joinLine(b, key, opts.Fence)
	defer func() { m.leave() }()
	for {
		value, v := m.attempt(ctx)
		switch v.kind {
		case final:
			return value, v.err
		case tooSlow:
			m.patience *= patienceGrowth
		}
		if v.kind == tryAlone || m.patience > maxPatience {
			m.goAlone()
		}
		if v.err != nil {
			m.setback = v.err
		}
	}
}

// A function that takes longer than its patience is passed over if other callers wait, because it may be waiting for one
// of them. It gets more time in the next attempt, and after maxPatience it competes as another host would.
const (
	firstPatience  = 100 * time.Millisecond
	patienceGrowth = 10
	maxPatience    = time.Second
)

// A modifier is one call of Modify.
type modifier struct {
	store  Backend
	key    string
	opts   PutOptions
	change func(*Entry) ([]byte, error)

	seat
	alone    bool
	patience time.Duration
	// setback is the store's last error.
	setback error
}

// goAlone moves the call to a line of its own.
func (m *modifier) goAlone() {
	if !m.alone {
		m.leave()
		m.seat, m.alone = seat{line: newLine(), leave: func() {}}, true
	}
}

// attempt takes part in one batch. The value is nil unless it was stored.
func (m *modifier) attempt(ctx context.Context) ([]byte, verdict) {
	t := newTicket(m.patience, m.readsBefore)
	if err := m.enterBatch(ctx, t); err != nil {
		return nil, verdict{final, err}
	}
	defer close(t.proposal) // The batch goes on if change panics.
	old := <-t.entry
	opts := optionsToReplace(old, m.opts)
	value, refusal := m.change(old)
	if refusal != nil {
		return nil, m.refuse(ctx, t, refusal)
	}
	if !m.alone && m.store.Limits().CheckPut(m.key, value, opts) != nil {
		return nil, verdict{kind: tryAlone} // The store would never see a value that a later change replaces.
	}
	v := m.propose(ctx, t, value, opts)
	if v.kind != final || v.err != nil {
		return nil, v
	}
	return value, v
}

// enterBatch hands the ticket to another caller's batch, or starts a batch with it.
func (m *modifier) enterBatch(ctx context.Context, t *ticket) error {
	if contextError(ctx) != nil {
		return m.endedError(ctx)
	}
	m.line.waiting.Add(1)
	select {
	case m.tickets <- t:
		m.line.waiting.Add(-1)
		return nil
	case m.line.turn <- struct{}{}:
		m.line.waiting.Add(-1)
		return m.startBatch(ctx, t)
	case <-ctx.Done():
		m.line.waiting.Add(-1)
		return m.endedError(ctx)
	}
}

// startBatch reads the key, and passes the turn on to a new batch. If it fails, it gives the turn back.
func (m *modifier) startBatch(ctx context.Context, t *ticket) error {
	started := false
	defer func() {
		if !started {
			<-m.line.turn
		}
	}()
	probable, ok := m.line.pace.wait(ctx)
	if !ok {
		return m.endedError(ctx)
	}
	b := &batch{store: m.store, key: m.key, line: m.line, entry: probable}
	if probable == nil {
		if err := b.read(ctx); err != nil {
			return err
		}
	}
	started = true
	go b.run(t, m.tickets)
	return nil
}

// refuse waits until the batch has confirmed the entry for which change has returned an error.
func (m *modifier) refuse(ctx context.Context, t *ticket, refusal error) verdict {
	if t.isCurrent {
		return verdict{final, refusal}
	}
	t.proposal <- proposal{refused: true}
	select {
	case v := <-t.verdict:
		if v.kind == final {
			v.err = refusal
		}
		return v
	case <-ctx.Done():
		return verdict{final, m.endedError(ctx)}
	}
}

// propose waits until the batch has written value, or has failed to.
func (m *modifier) propose(ctx context.Context, t *ticket, value []byte, opts PutOptions) verdict {
	lasting, cancel := grace.Extend(ctx, grace.Write)
	defer cancel()
	if lasting.Err() != nil {
		return verdict{final, m.overdueError(ctx)}
	}
	t.proposal <- proposal{ctx: lasting, value: bytes.Clone(value), opts: opts}
	select {
	case v := <-t.verdict:
		v.err = WithContextError(ctx, v.err)
		return v
	case <-lasting.Done():
		return verdict{final, WithContextError(ctx, Errorf(UnknownOutcome, m.key, "the write was not answered in time"))}
	}
}

// endedError is the result of a call whose context has ended while none of its writes was in flight.
func (m *modifier) endedError(ctx context.Context) error {
	if m.setback != nil {
		return gaveUpError(ctx, m.key, m.setback)
	}
	return errOutwaited(ctx, m.key)
}

// overdueError is the result of a call whose context has ended while its own function ran.
func (m *modifier) overdueError(ctx context.Context) error {
	if m.setback != nil {
		return m.endedError(ctx)
	}
	return Errorf(Canceled, m.key, "the context ended before the function returned, so nothing was changed: %w", ctx.Err())
}

// optionsToReplace completes opts for a write that replaces the entry old, which may be nil.
func optionsToReplace(old *Entry, opts PutOptions) PutOptions {
	if old != nil {
		opts.Flags = cmp.Or(opts.Flags, old.Flags)
		opts.ExpiresAfter = cmp.Or(opts.ExpiresAfter, old.ExpiresAfter)
	}
	return opts
}
