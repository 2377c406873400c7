package locks

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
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

// store is the set of interfaces that the workload needs.
type store interface {
	backend.Backend
	backend.Transactional
	backend.Sessions
	backend.Locker
	backend.Fencer
}

// faultyStore is a store with some methods replaced. It delays its replies briefly.
type faultyStore struct {
	store
	lacks backend.Capability
	lock  func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error)
	put   func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error)
	txn   func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error)
	renew func(ctx context.Context, id string) (*backend.Session, error)

	mu  sync.Mutex
	rng *rand.Rand
}

func (f *faultyStore) Capabilities() backend.Capability { return backend.AllCapabilities &^ f.lacks }

func (f *faultyStore) wait() {
	f.mu.Lock()
	d := time.Duration(f.rng.IntN(20)) * time.Millisecond
	f.mu.Unlock()
	time.Sleep(d)
}

func (f *faultyStore) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	f.wait()
	if f.lock != nil {
		return f.lock(ctx, opts)
	}
	return f.store.Lock(ctx, opts)
}

func (f *faultyStore) Fence(ctx context.Context, fence backend.Fence) error {
	f.wait()
	return f.store.Fence(ctx, fence)
}

func (f *faultyStore) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	f.wait()
	defer f.wait()
	if f.put != nil {
		return f.put(ctx, key, value, opts)
	}
	return f.store.Put(ctx, key, value, opts)
}

func (f *faultyStore) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	if f.txn != nil {
		return f.txn(ctx, ops)
	}
	return f.store.Txn(ctx, ops)
}

func (f *faultyStore) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	f.wait()
	if f.renew != nil {
		return f.renew(ctx, id)
	}
	return f.store.RenewSession(ctx, id)
}

// runAndCheck runs the workload against a store for a while and checks the result.
func runAndCheck(t *testing.T, change func(*faultyStore)) (r *Report, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		of := memory.New(backend.DefaultLimits())
		f := &faultyStore{store: of, rng: rand.New(rand.NewPCG(1, 1))}
		change(f)
		targets := []crew.Target{{Name: "a", Backend: f}, {Name: "b", Backend: f}}
		l := Start(Config{Seed: 1}, targets...)
		time.Sleep(10 * time.Minute)
		r = l.Stop()
		t.Log(r)
		err = r.Judge(t.Context(), targets...)
		require.NoError(t, of.Close())
	})
	return r, err
}

func TestCorrectStore(t *testing.T) {
	r, err := runAndCheck(t, func(*faultyStore) {})
	require.NoError(t, err)
	n := r.locks.count
	require.Greater(t, n.taken, 100)
	for what, got := range map[string]int{
		"unlocked": n.unlocked, "destroyed": n.destroyed, "vanished": n.vanished, "frozen": n.frozen,
		"fences": n.fences, "stale": n.stale, "refused": n.refused, "checked": n.checked, "check failed": n.checkFailed,
	} {
		require.Greater(t, got, 5, what)
	}
}

func TestLocksWithoutFences(t *testing.T) {
	r, err := runAndCheck(t, func(f *faultyStore) { f.lacks = backend.CanFence })
	require.NoError(t, err)
	require.Greater(t, r.locks.count.stale, 5)
	require.Zero(t, r.locks.count.fences)
}

// faultyLock is a lock with its token or its Lost channel replaced.
type faultyLock struct {
	backend.Lock
	token uint64
	lost  <-chan struct{}
}

func (w faultyLock) Token() uint64         { return w.token }
func (w faultyLock) Lost() <-chan struct{} { return w.lost }

// TestFaults checks that the workload detects each kind of faulty store.
func TestFaults(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(f *faultyStore)
		want   string
	}{
		"two holders": {func(f *faultyStore) {
			f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
				opts.Key += "/" + string(bytes.TrimSpace(opts.Value[:min(8, len(opts.Value))])) // each client gets a separate lock
				return f.store.Lock(ctx, opts)
			}
		}, "TWO HOLDERS"},
		"a lock that is stolen after a long wait": {func(f *faultyStore) {
			f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
				short, cancel := context.WithTimeout(ctx, 8*time.Second)
				defer cancel()
				l, err := f.store.Lock(short, opts)
				if err == nil || ctx.Err() != nil {
					return l, err
				}
				if err := f.store.Delete(ctx, opts.Key, backend.DeleteOptions{}); err != nil {
					return nil, err
				}
				return f.store.Lock(ctx, opts)
			}
		}, "EARLY EXPIRY"},
		"a token that does not grow": {func(f *faultyStore) {
			f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
				l, err := f.store.Lock(ctx, opts)
				if err != nil {
					return nil, err
				}
				return faultyLock{l, 7, l.Lost()}, nil
			}
		}, "TOKEN"},
		"a token that decreases": {func(f *faultyStore) {
			f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
				l, err := f.store.Lock(ctx, opts)
				if err != nil {
					return nil, err
				}
				return faultyLock{l, 1<<40 - l.Token(), l.Lost()}, nil
			}
		}, "TOKEN"},
		"a holder that is not notified of the loss": {func(f *faultyStore) {
			f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
				l, err := f.store.Lock(ctx, opts)
				if err != nil {
					return nil, err
				}
				return faultyLock{l, l.Token(), make(chan struct{})}, nil
			}
		}, "LOSS NOT SIGNALED"},
		"a session that is not renewed": {func(f *faultyStore) {
			f.renew = func(ctx context.Context, id string) (*backend.Session, error) { return f.store.Session(ctx, id) }
		}, "EARLY EXPIRY"},
		"a write that gets past the fence": {func(f *faultyStore) {
			f.put = func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
				index, err := f.store.Put(ctx, key, value, opts)
				if backend.CodeOf(err) == backend.Fenced && opts.Fence.Token%3 == 0 {
					return f.store.Put(ctx, key, value, backend.PutOptions{})
				}
				return index, err
			}
		}, "not linearizable"},
		"a refused write that surfaces later": {func(f *faultyStore) {
			f.put = func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
				index, err := f.store.Put(ctx, key, value, opts)
				if backend.CodeOf(err) == backend.Fenced {
					time.AfterFunc(time.Second, func() { _, _ = f.store.Put(context.Background(), key, value, backend.PutOptions{}) })
				}
				return index, err
			}
		}, "not linearizable"},
		"an indeterminate write that surfaces after the fence": {func(f *faultyStore) {
			f.put = func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
				if opts.Fence.Token%3 != 0 {
					return f.store.Put(ctx, key, value, opts)
				}
				time.AfterFunc(15*time.Second, func() { _, _ = f.store.Put(context.Background(), key, value, backend.PutOptions{}) })
				return 0, backend.Errorf(backend.UnknownOutcome, key, "injected failure")
			}
		}, "not linearizable"},
		"a session check that is ignored": {func(f *faultyStore) {
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				return f.store.Txn(ctx, ops[len(ops)-1:])
			}
		}, "not linearizable"},
		"a session check that fails for the holder": {func(f *faultyStore) {
			f.txn = func(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
				ops[0].Session = ""
				return f.store.Txn(ctx, ops)
			}
		}, "CHECK FAILED"},
		"a holder that is refused": {func(f *faultyStore) {
			f.put = func(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
				if opts.Fence.Token%5 == 0 {
					return 0, backend.Errorf(backend.Fenced, key, "injected failure")
				}
				return f.store.Put(ctx, key, value, opts)
			}
		}, "no newer token existed"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := runAndCheck(t, tc.change)
			require.ErrorContains(t, err, tc.want)
		})
	}
}

// TestLockNeverReleased checks that the final check detects a lock that is never released.
func TestLockNeverReleased(t *testing.T) {
	_, err := runAndCheck(t, func(f *faultyStore) {
		f.lock = func(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
			if opts.Key == lockKey(0) {
				opts.Session, opts.Own = "", backend.SessionOptions{TTL: backend.MaxTTL}
			}
			return f.store.Lock(ctx, opts)
		}
	})
	require.ErrorContains(t, err, "could not acquire")
}
