package lists

import (
	"context"
	"slices"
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
	"github.com/chord-plugin/chord-plugin/internal/testutil/history"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// store delays its operations so that they overlap, and lets tests inject faults.
type store struct {
	*memory.Store
	calls atomic.Int64
	txn   func(s *store, ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error)
	list  func(s *store, ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
}

func (s *store) wait() { time.Sleep(time.Duration(s.calls.Add(1)*7919%5) * time.Millisecond) }

func (s *store) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	s.wait()
	return s.Store.Get(ctx, key, opts)
}

func (s *store) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	s.wait()
	defer s.wait()
	if s.txn != nil {
		return s.txn(s, ctx, ops)
	}
	return s.Store.Txn(ctx, ops)
}

func (s *store) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	s.wait()
	defer s.wait()
	if s.list != nil && s.calls.Load() > 1000 {
		return s.list(s, ctx, q)
	}
	return s.Store.List(ctx, q)
}

// runAndCheck runs the workload against a store for a while and checks the history.
func runAndCheck(t *testing.T, s *store) (r *Report, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s.Store = memory.New(backend.DefaultLimits())
		targets := []crew.Target{{Name: "a", Backend: s}, {Name: "b", Backend: s}}
		l := Start(Config{Seed: 1}, targets...)
		time.Sleep(10 * time.Second)
		r = l.Stop()
		t.Log(r)
		err = r.Judge(t.Context(), targets...)
	})
	return r, err
}

func TestCorrectStore(t *testing.T) {
	r, err := runAndCheck(t, &store{})
	require.NoError(t, err)
	require.Greater(t, r.Happened, 1500)
	require.Greater(t, r.Nothing, 100, "no transactions conflicted")
	require.Greater(t, r.Fences, 5)
	require.Greater(t, r.Fenced, 250)
}

// TestFaults checks that the workload detects each kind of faulty store.
func TestFaults(t *testing.T) {
	for name, tc := range map[string]struct {
		store *store
		want  []history.Anomaly
	}{
		"skipped checks": {&store{txn: func(s *store, ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
			return s.Store.Txn(ctx, slices.DeleteFunc(slices.Clone(ops), func(op backend.TxnOp) bool { return strings.HasPrefix(string(op.Verb), "check") }))
		}}, []history.Anomaly{history.WriteSkew, history.ReadSkew, history.RealTime}},
		"ignored fences": {&store{txn: func(s *store, ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
			ops = slices.Clone(ops)
			for i := range ops {
				ops[i].Fence = backend.Fence{}
			}
			return s.Store.Txn(ctx, ops)
		}}, []history.Anomaly{history.WriteSkew, history.ReadSkew, history.RealTime}},
		"a list that is read in two parts": {&store{list: func(s *store, ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
			first, err := s.Store.List(ctx, q)
			if err != nil {
				return nil, err
			}
			time.Sleep(20 * time.Millisecond)
			second, err := s.Store.List(ctx, q)
			if err == nil && len(first.Items) == len(second.Items) {
				copy(second.Items, first.Items[:len(first.Items)/2])
			}
			return second, err
		}}, []history.Anomaly{history.ReadSkew, history.RealTime}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runAndCheck(t, tc.store)
			var v *history.Violation
			require.ErrorAs(t, err, &v)
			require.Contains(t, tc.want, v.Anomaly, "%v", err)
		})
	}
}
