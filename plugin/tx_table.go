package plugin

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/opentx"
)

const (
	// maxTransactions is the maximum number of interactive transactions that a plugin keeps open for its
	// host. Each may write backend.MaxTxSize bytes, and all together opentx.MaxBytes.
	maxTransactions = 512
	// idleTimeout is how long an unused transaction is kept. It is generous because a host may, for
	// example, create a database user between two calls. When the table is full, safeTimeout applies
	// instead; see package opentx.
	idleTimeout = 10 * time.Minute
	safeTimeout = idleTimeout / 5
	// rollbackTimeout bounds the rollback of an abandoned transaction.
	rollbackTimeout = time.Second
)

// transactions holds the host's open interactive transactions.
//
// The host identifies a transaction by a number in ordinary calls. The alternative, one stream per
// transaction, would tie the transaction to the connection, but a plugin exits with its host anyway. Each
// call on such a stream would need its own ID, deadline and cancellation, and each side would need a
// goroutine between calls. A number costs nothing between calls, a host that reconnects finds its
// transactions again, and abandoned transactions expire after idleTimeout.
type transactions struct {
	table *opentx.Table[uint64]
	// last is the most recently assigned number.
	last atomic.Uint64
}

func newTransactions() *transactions {
	ts := &transactions{}
	ts.table = opentx.New(opentx.Config[uint64]{
		Max: maxTransactions, Idle: idleTimeout, Rollback: rollbackTimeout, NewID: func() uint64 { return ts.last.Add(1) },
	})
	return ts
}

// begin registers the transaction that start returns, and returns its number.
func (ts *transactions) begin(ctx context.Context, start func() (backend.Tx, error)) (uint64, error) {
	number, err := ts.table.Begin(ctx, start)
	switch {
	case errors.Is(err, opentx.ErrClosed):
		err = errClosed()
	case errors.Is(err, opentx.ErrFull):
		err = backend.Errorf(backend.NotReady, "", "the limit of %d interactive transactions is reached; commit some or roll them back", maxTransactions)
	case errors.Is(err, opentx.ErrGivenUp):
		err = backend.Errorf(backend.NoQuorum, "", "the host gave up before the transaction had begun: %w", ctx.Err())
	}
	return number, err
}

// use returns a transaction for one call, which must call done when it finishes. If end is true, no other
// call can use the transaction afterwards.
func (ts *transactions) use(number uint64, end bool) (tx backend.Tx, done func(), err error) {
	tx, done, err = ts.table.Use(number, end)
	switch {
	case errors.Is(err, opentx.ErrClosed):
		err = errClosed()
	case err != nil && (number == 0 || number > ts.last.Load()):
		err = backend.Errorf(backend.Invalid, "", "there is no transaction %d; begin one", number)
	case err != nil:
		err = backend.Errorf(backend.TxnDone, "", "the transaction has ended: it was committed or rolled back, or was idle for %v (%v when the limit on transactions is reached); begin a new one", idleTimeout, safeTimeout)
	}
	return tx, done, err
}
