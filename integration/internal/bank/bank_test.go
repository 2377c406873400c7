package bank

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/integration/internal/crew"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// store is a transactional backend that tests wrap to inject faults.
type store interface {
	backend.Backend
	backend.Transactional
}

// slowStore delays the operations of a store, so that they overlap.
type slowStore struct {
	store
	ticks atomic.Int64
}

func (s *slowStore) wait() {
	time.Sleep(time.Duration(s.ticks.Add(1)*7919%5) * time.Millisecond)
}

func (s *slowStore) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	s.wait()
	defer s.wait()
	return s.store.Get(ctx, key, opts)
}

func (s *slowStore) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	s.wait()
	defer s.wait()
	return s.store.Put(ctx, key, value, opts)
}

func (s *slowStore) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	s.wait()
	defer s.wait()
	return s.store.List(ctx, q)
}

func (s *slowStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	s.wait()
	defer s.wait()
	return s.store.Txn(ctx, ops)
}

func (s *slowStore) Begin(ctx context.Context, opts backend.TxOptions) (backend.Tx, error) {
	s.wait()
	tx, err := s.store.Begin(ctx, opts)
	return &slowTx{tx, s}, err
}

type slowTx struct {
	backend.Tx
	s *slowStore
}

func (t *slowTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	t.s.wait()
	return t.Tx.Get(ctx, key)
}

func (t *slowTx) Commit(ctx context.Context) error {
	t.s.wait()
	defer t.s.wait()
	return t.Tx.Commit(ctx)
}

// runAndCheck runs the workload against a store for a while and checks the result.
func runAndCheck(t *testing.T, of store) (r *Report, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &slowStore{store: of}
		targets := []crew.Target{{Name: "a", Backend: s}, {Name: "b", Backend: s}}
		b, opening := Open(t.Context(), Config{Seed: 1}, targets...)
		require.NoError(t, opening)
		time.Sleep(20 * time.Second)
		r = b.Stop()
		t.Log(r)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err = r.Judge(ctx, targets...)
	})
	return r, err
}

func fresh() *memory.Store { return memory.New(backend.DefaultLimits()) }

func TestCorrectStore(t *testing.T) {
	r, err := runAndCheck(t, fresh())
	require.NoError(t, err)
	require.Greater(t, r.Transfers, 500)
	require.Greater(t, r.Attempts, r.Transfers, "no transactions conflicted")
	require.Greater(t, r.Snapshots, 200)
	require.Greater(t, r.Shifts, 100)
	require.Greater(t, r.bank.shiftChecks, 100)
	require.Less(t, r.Pause, time.Second)
	for _, method := range transferMethods {
		done := 0
		for _, teller := range r.bank.tellers {
			for _, x := range teller.log {
				if x.how == method.name && x.outcome == committed {
					done++
				}
			}
		}
		require.Greater(t, done, 10, method.name)
	}
}

// lossyStore loses the replies to some transactions. Such a transaction may be applied, dropped, or applied
// later.
type lossyStore struct {
	store
	calls atomic.Int64
	late  bool
}

func (u *lossyStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if !writes(ops) || !strings.HasPrefix(ops[0].Key, bankPrefix) {
		return u.store.Txn(ctx, ops)
	}
	lost := backend.Errorf(backend.UnknownOutcome, "", "the reply was lost")
	switch u.calls.Add(1) % 10 {
	case 3:
		_, _ = u.store.Txn(ctx, ops) // the caller does not learn the result
		return nil, lost
	case 5:
		return nil, lost
	case 7:
		if u.late {
			time.AfterFunc(80*time.Millisecond, func() { _, _ = u.store.Txn(context.Background(), ops) })
		}
		return nil, lost
	}
	return u.store.Txn(ctx, ops)
}

func writes(ops []backend.TxnOp) bool {
	for _, op := range ops {
		if len(op.Value) > 0 || op.Verb == backend.VerbDeleteCAS || op.Verb == backend.VerbDeleteTree {
			return true
		}
	}
	return false
}

// TestIndeterminateTransfers checks that tellers resolve transfers whose replies are lost, including those
// that take effect late.
func TestIndeterminateTransfers(t *testing.T) {
	for _, late := range []bool{false, true} {
		r, err := runAndCheck(t, &lossyStore{store: fresh(), late: late})
		require.NoError(t, err)
		found := map[outcome]int{}
		for _, teller := range r.bank.tellers {
			for _, x := range teller.log {
				if backend.CodeOf(x.err) == backend.UnknownOutcome {
					found[x.outcome]++
				}
			}
		}
		require.Greater(t, found[committed], 10)
		require.Greater(t, found[aborted], 10)
	}
}

func TestIndeterminateAtStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		of := fresh()
		dead := &unreachableStore{store: of}
		targets := []crew.Target{{Name: "a", Backend: dead}}
		b, err := Open(t.Context(), Config{Seed: 1}, targets...)
		require.NoError(t, err)
		time.Sleep(time.Second)
		dead.gone.Store(true)
		time.Sleep(time.Second)
		r := b.Stop()
		require.Equal(t, indeterminate, b.tellers[0].log[len(b.tellers[0].log)-1].outcome)
		dead.gone.Store(false)
		require.NoError(t, r.Judge(t.Context(), targets...))
		require.Greater(t, r.Pause, 800*time.Millisecond)
	})
}

// unreachableStore applies transactions but loses their replies, and rejects puts, while gone is set.
type unreachableStore struct {
	store
	gone atomic.Bool
}

func (u *unreachableStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	r, err := u.store.Txn(ctx, ops)
	if u.gone.Load() && writes(ops) {
		return nil, backend.Errorf(backend.UnknownOutcome, "", "no reply")
	}
	return r, err
}

func (u *unreachableStore) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	if u.gone.Load() {
		return 0, backend.Errorf(backend.NoQuorum, key, "no reply")
	}
	return u.store.Put(ctx, key, value, opts)
}
