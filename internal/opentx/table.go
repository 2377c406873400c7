// Package opentx is a table of open interactive transactions for remote callers, which refer to them by ID:
// the host of a plugin, or the clients of an agent.
//
// This package is part of the implementation, and not for users. Package backend lists those that are.
//
// An open transaction holds memory but no locks, so it never blocks anyone. A host may do something slow in
// the middle of a transaction, so an idle one is kept for minutes. When the table is full, it evicts the
// transaction that has been idle longest. MaxBytes bounds the total size of all writes.
package opentx

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
)

// The errors of a Table. Its owner translates them into its own messages.
var (
	// ErrFull means that the maximum number of transactions is open.
	ErrFull = errors.New("too many transactions are open")
	// ErrClosed means that the table was closed.
	ErrClosed = errors.New("the table of transactions was closed")
	// ErrGivenUp means that the caller's context ended before the transaction had begun.
	ErrGivenUp = errors.New("the caller gave up before the transaction had begun")
	// ErrGone means that the transaction has ended or never existed.
	ErrGone = errors.New("there is no such transaction")
)

// Config configures a Table.
type Config[ID comparable] struct {
	// Max is the maximum number of open transactions. Each buffers its writes, up to backend.MaxTxSize.
	Max int
	// Idle is how long an unused transaction is kept. When the table is full, a transaction may be evicted
	// after a fifth of that time.
	Idle time.Duration
	// Rollback bounds the rollback of an abandoned transaction.
	Rollback time.Duration
	// NewID returns an ID that has never been used. It is not called concurrently.
	NewID func() ID
}

// Table holds open transactions by ID. It is safe for concurrent use.
type Table[ID comparable] struct {
	cfg Config[ID]

	mu         sync.Mutex
	open       map[ID]*entry
	starting   int // Transactions that have no ID yet.
	totalBytes int // Bytes written by all transactions.
	closed     bool
	// background tracks pending and running timers, and background rollbacks.
	background sync.WaitGroup
}

// entry is an open transaction. Table.mu guards its fields.
type entry struct {
	tx backend.Tx
	// sizes holds the combined size of each written key and its value.
	sizes map[string]int
	// calls counts the calls in progress.
	calls int
	// abandoned is set if no caller will end the transaction. The last call in progress then rolls it back.
	abandoned bool
	// idle is the timer that rolls the transaction back, or nil during a call. idleSince is when the last
	// call ended.
	idle      *time.Timer
	idleSince time.Time
}

// New returns an empty table.
func New[ID comparable](cfg Config[ID]) *Table[ID] {
	return &Table[ID]{cfg: cfg, open: map[ID]*entry{}}
}

// Begin registers the transaction that start returns, and returns its ID. It fails with ErrFull, ErrClosed
// or the error of start. If ctx has ended, the caller would never learn the ID, so Begin rolls the
// transaction back and fails with ErrGivenUp.
func (t *Table[ID]) Begin(ctx context.Context, start func() (backend.Tx, error)) (id ID, err error) {
	t.mu.Lock()
	switch {
	case t.closed:
		err = ErrClosed
	case len(t.open)+t.starting >= t.cfg.Max && !t.evictIdle():
		err = ErrFull
	default:
		t.starting++
	}
	t.mu.Unlock()
	if err != nil {
		return id, err
	}
	tx, err := start()
	t.mu.Lock()
	t.starting--
	switch {
	case err != nil:
		t.mu.Unlock()
		return id, err
	case t.closed:
		err = ErrClosed
	case ctx.Err() != nil:
		err = fmt.Errorf("%w: %w", ErrGivenUp, ctx.Err())
	default:
		id = t.cfg.NewID()
		e := &entry{sizes: map[string]int{}}
		e.tx = &metered[ID]{Tx: tx, table: t, entry: e}
		t.open[id] = e
		t.startIdleTimer(id, e)
	}
	t.mu.Unlock()
	if err != nil {
		t.rollBack(tx)
	}
	return id, err
}

// Use returns a transaction for one call, which must call done when it finishes. If last is true, no other
// call can use the transaction afterwards. Use fails with ErrClosed or ErrGone.
func (t *Table[ID]) Use(id ID, last bool) (tx backend.Tx, done func(), err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.open[id]
	switch {
	case t.closed:
		return nil, nil, ErrClosed
	case e == nil:
		return nil, nil, ErrGone
	}
	if last {
		delete(t.open, id)
	}
	t.stopIdleTimer(e)
	e.calls++
	return e.tx, func() { t.release(id, e) }, nil
}

// stopIdleTimer stops a transaction's idle timer. The caller holds mu.
func (t *Table[ID]) stopIdleTimer(e *entry) {
	if e.idle != nil && e.idle.Stop() {
		t.background.Done()
	}
	e.idle = nil
}

// release ends a call.
func (t *Table[ID]) release(id ID, e *entry) {
	t.mu.Lock()
	e.calls--
	over := e.calls == 0 && e.abandoned
	switch {
	case e.calls > 0:
	case t.open[id] == e:
		t.startIdleTimer(id, e)
	default:
		t.free(e)
	}
	t.mu.Unlock()
	if over {
		t.rollBack(e.tx)
	}
}

// evictIdle rolls back the transaction that has been idle longest, if it has been idle for at least a fifth
// of Config.Idle, and reports whether it did. The caller holds mu.
func (t *Table[ID]) evictIdle() bool {
	var id ID
	var first *entry
	for i, e := range t.open {
		if e.calls == 0 && (first == nil || e.idleSince.Before(first.idleSince)) {
			id, first = i, e
		}
	}
	if first == nil || time.Since(first.idleSince) < t.cfg.Idle/5 {
		return false
	}
	delete(t.open, id)
	t.stopIdleTimer(first)
	t.free(first)
	t.background.Go(func() { t.rollBack(first.tx) })
	return true
}

// startIdleTimer starts the timer of a transaction that no call is using. The caller holds mu.
func (t *Table[ID]) startIdleTimer(id ID, e *entry) {
	e.idleSince = time.Now()
	var timer *time.Timer
	t.background.Add(1)
	timer = time.AfterFunc(t.cfg.Idle, func() {
		defer t.background.Done()
		t.mu.Lock()
		idle := e.idle == timer // Otherwise a call came first.
		if idle {
			delete(t.open, id)
			t.free(e)
		}
		t.mu.Unlock()
		if idle {
			t.rollBack(e.tx)
		}
	})
	e.idle = timer
}

// rollBack ends an abandoned transaction. A failure is harmless, because nobody will commit it.
func (t *Table[ID]) rollBack(tx backend.Tx) {
	ctx, cancel := context.WithTimeout(context.Background(), t.cfg.Rollback)
	defer cancel()
	_ = tx.Rollback(ctx)
}

// Len returns how many transactions are open.
func (t *Table[ID]) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.open)
}

// Close rolls back all idle transactions concurrently. A transaction that is in use is rolled back by its
// last call. Close takes at most Config.Rollback.
func (t *Table[ID]) Close() {
	t.mu.Lock()
	t.closed = true
	for _, e := range t.open {
		t.stopIdleTimer(e)
		e.abandoned = true
		if e.calls == 0 {
			t.background.Go(func() { t.rollBack(e.tx) })
		}
	}
	clear(t.open)
	t.mu.Unlock()
	t.background.Wait()
}
