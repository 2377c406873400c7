package vault

import (
	"context"
	"fmt"

	"github.com/hashicorp/vault/sdk/physical"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/hosting"
)

// maxAttempts is how often a transaction runs if other writes keep changing what it gets.
const maxAttempts = 1000

// transactions implements the methods of a backend with transactions.
type transactions struct{ s *hosting.Store }

// Transaction applies all operations atomically. Get operations see the values from before the transaction,
// as they do in Vault's own storage backends.
func (b transactions) Transaction(ctx context.Context, entries []*physical.TxnEntry) error {
	size := 0
	for _, e := range entries {
		switch e.Operation {
		case physical.PutOperation:
			size += len(e.Entry.Value)
		case physical.GetOperation, physical.DeleteOperation:
		default:
			return fmt.Errorf("a transaction cannot %q; it can get, put and delete", e.Operation)
		}
	}
	if len(entries) > backend.MaxTxnOps {
		return backend.Errorf(backend.TooLarge, "", "the transaction has too many operations: %d, but the limit is %d; split it", len(entries), backend.MaxTxnOps)
	}
	if err := backend.CheckTxnSize("", size); err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		if err := b.attempt(ctx, entries); backend.CodeOf(err) != backend.TxnConflict || attempt == maxAttempts {
			return err
		}
	}
}

// attempt runs the operations once. It fills in the results of the gets only if it commits.
func (b transactions) attempt(ctx context.Context, entries []*physical.TxnEntry) (err error) {
	tx := b.s.Begin(false)
	defer func() { _ = tx.Rollback(ctx) }() // It fails only after Commit.
	read := map[*physical.Entry]*backend.Entry{}
	for _, e := range entries {
		if e.Operation == physical.GetOperation {
			if read[e.Entry], err = tx.Get(ctx, e.Entry.Key); err != nil {
				return err
			}
		}
	}
	for _, e := range entries {
		switch e.Operation {
		case physical.PutOperation:
			err = tx.Put(e.Entry.Key, e.Entry.Value, unfenced(ctx))
		case physical.DeleteOperation:
			err = tx.Delete(e.Entry.Key, unfenced(ctx))
		}
		if err != nil {
			return err
		}
	}
	if err := tx.Commit(ctx); err != nil {
		return err
	}
	for e, stored := range read {
		if stored != nil && stored.Value != nil {
			e.Value = stored.Value
		}
	}
	return nil
}

// TransactionLimits returns the limits of the contract. Keys do not count toward the size.
func (transactions) TransactionLimits() (maxEntries, maxSize int) {
	return backend.MaxTxnOps, backend.MaxTxnSize
}
