package bank

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

// everyNth is true on every nth call.
type everyNth struct {
	n     int64
	calls atomic.Int64
}

func (s *everyNth) now() bool { return s.calls.Add(1)%s.n == 0 }

// faultyStore is a store with one method replaced.
type faultyStore struct {
	store
	txn   func(context.Context, []backend.TxnOp) (*backend.TxnResult, error)
	list  func(context.Context, backend.ListQuery) (*backend.ListResult, error)
	begin func(context.Context, backend.TxOptions) (backend.Tx, error)
}

func (f *faultyStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if f.txn != nil {
		return f.txn(ctx, ops)
	}
	return f.store.Txn(ctx, ops)
}

func (f *faultyStore) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	if f.list != nil {
		return f.list(ctx, q)
	}
	return f.store.List(ctx, q)
}

func (f *faultyStore) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	if f.begin != nil {
		return f.begin(ctx, opts)
	}
	return f.store.Begin(ctx, opts)
}

// isTransfer reports whether ops transfer money.
func isTransfer(ops []backend.TxnOp) bool {
	return len(ops) <= 7 && slices.ContainsFunc(ops, func(op backend.TxnOp) bool { return strings.HasPrefix(op.Key, marksPrefix) && len(op.Value) > 0 })
}

// faultyTx is an interactive transaction that records its puts and has its Commit replaced.
type faultyTx struct {
	backend.Tx
	puts   map[string][]byte
	commit func(ctx context.Context, tx *faultyTx) error
}

func (w *faultyTx) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) error {
	w.puts[key] = value
	return w.Tx.Put(ctx, key, value, opts)
}

func (w *faultyTx) Commit(ctx context.Context) error { return w.commit(ctx, w) }

func (f *faultyStore) commits(commit func(ctx context.Context, tx *faultyTx) error) *faultyStore {
	f.begin = func(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
		tx, err := f.store.Begin(ctx, opts)
		if err != nil || opts.ReadOnly {
			return tx, err
		}
		return &faultyTx{tx, map[string][]byte{}, commit}, nil
	}
	return f
}

// TestFaults checks that the workload detects each kind of faulty store.
func TestFaults(t *testing.T) {
	for name, tc := range map[string]struct {
		make func(s store) store
		want string
	}{
		"a partially applied transaction": {func(s store) store {
			nth := &everyNth{n: 20}
			f := &faultyStore{store: s}
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				if isTransfer(ops) && nth.now() {
					ops = slices.DeleteFunc(slices.Clone(ops), func(op backend.TxnOp) bool { return op.Index == 0 || len(op.Value) == 0 })
				}
				return s.Txn(ctx, ops)
			}
			return f
		}, "PARTIAL TRANSACTION"},
		"a transaction that is applied in two steps": {func(s store) store {
			f := &faultyStore{store: s}
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				if !isTransfer(ops) {
					return s.Txn(ctx, ops)
				}
				r, err := s.Txn(ctx, ops[1:])
				if err != nil {
					return nil, err
				}
				time.Sleep(10 * time.Millisecond)
				late := ops[0]
				late.Verb = map[backend.Verb]backend.Verb{backend.VerbCAS: backend.VerbSet, backend.VerbDeleteCAS: backend.VerbDelete}[late.Verb]
				if late.Verb != "" {
					_, err = s.Txn(ctx, []backend.TxnOp{late})
				}
				return r, err
			}
			return f
		}, "PARTIAL TRANSACTION"},
		"a list that is read in two parts": {func(s store) store {
			f := &faultyStore{store: s}
			f.list = func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
				first, err := s.List(ctx, q)
				if err != nil {
					return nil, err
				}
				time.Sleep(20 * time.Millisecond)
				second, err := s.List(ctx, q)
				if err != nil {
					return nil, err
				}
				isOld := func(it backend.ListItem) bool { return it.Name < branchPrefix(2) }
				second.Items = slices.DeleteFunc(second.Items, isOld)
				for i := len(first.Items) - 1; i >= 0; i-- {
					if isOld(first.Items[i]) {
						second.Items = slices.Insert(second.Items, 0, first.Items[i])
					}
				}
				return second, nil
			}
			return f
		}, "PARTIAL TRANSACTION"},
		"a stale list": {func(s store) store {
			f := &faultyStore{store: s}
			var old atomic.Pointer[backend.ListResult]
			f.list = func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
				page, err := s.List(ctx, q)
				if err != nil || q.Prefix != bankPrefix {
					return page, err
				}
				if was := old.Swap(page); was != nil {
					return was, nil
				}
				return page, nil
			}
			return f
		}, "STALE READ"},
		"a committed transaction that is reported as failed": {func(s store) store {
			nth := &everyNth{n: 20}
			f := &faultyStore{store: s}
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				r, err := s.Txn(ctx, ops)
				if err == nil && isTransfer(ops) && nth.now() {
					return nil, backend.Errorf(backend.TxnConflict, "", "injected conflict")
				}
				return r, err
			}
			return f
		}, "but that transfer was reported as failed"},
		"a dropped transaction that is reported as committed": {func(s store) store {
			nth := &everyNth{n: 20}
			f := &faultyStore{store: s}
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				if isTransfer(ops) && nth.now() {
					return &backend.TxnResult{}, nil
				}
				return s.Txn(ctx, ops)
			}
			return f
		}, "WRONG MARK"},
		"an interactive transaction that writes despite a conflict": {func(s store) store {
			return (&faultyStore{store: s}).commits(func(ctx context.Context, w *faultyTx) error {
				err := w.Tx.Commit(ctx)
				if backend.CodeOf(err) != backend.TxnConflict {
					return err
				}
				return backend.Update(ctx, s, w.puts)
			})
		}, "PARTIAL TRANSACTION"},
		"write skew": {func(s store) store {
			return (&faultyStore{store: s}).commits(func(ctx context.Context, w *faultyTx) error {
				err := w.Tx.Commit(ctx)
				if backend.CodeOf(err) != backend.TxnConflict || len(w.puts) != 1 {
					return err
				}
				return backend.Update(ctx, s, w.puts) // the reads are not validated
			})
		}, "WRITE SKEW"},
		"one-shot write skew": {func(s store) store {
			f := &faultyStore{store: s}
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				if ops[0].Verb == backend.VerbCheckIndex && strings.HasPrefix(ops[0].Key, shiftsPrefix) {
					ops = ops[1:] // drop the check
				}
				return s.Txn(ctx, ops)
			}
			return f
		}, "WRITE SKEW"},
		"an unexpected error": {func(s store) store {
			f := &faultyStore{store: s}
			f.list = func(context.Context, backend.ListQuery) (*backend.ListResult, error) {
				return nil, backend.Errorf(backend.Internal, "", "broken")
			}
			return f
		}, "broken"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runAndCheck(t, tc.make(fresh()))
			require.ErrorContains(t, err, tc.want)
		})
	}
}
