package hosting

import (
	"context"

	"github.com/chord-plugin/chord-plugin/backend"
)

// A holderTx is the source of a read-only transaction at a holder of the lock that has no view. Its reads are plain
// ones, which no write can fail. OpenBao changes keys that such a transaction has listed, and seals itself if the
// scan of its leases fails. Only the host writes during its term, so its own locks order those writes with the reads.
type holderTx struct {
	s    *Store
	term *term
}

func (t holderTx) get(ctx context.Context, key string) (*backend.Entry, error) {
	if err := t.s.limits.CheckKey(key); err != nil {
		return nil, err
	}
	e, err := t.s.getAnywhere(ctx, key)
	if t.term.over() && holds(readInTerm) { // The entry may be a successor's.
		return nil, errDeposed(backend.LockLost, key)
	}
	return e, err
}

func (t holderTx) list(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if err := t.s.limits.CheckList(q); err != nil {
		return nil, err
	}
	r, err := t.s.listAnywhere(ctx, q)
	if t.term.over() && holds(readInTerm) {
		return nil, errDeposed(backend.LockLost, q.Prefix)
	}
	return r, err
}

func (holderTx) commit(ctx context.Context) error { return canceled(ctx, "") }

func (holderTx) rollback(context.Context) error { return nil }
