package backend_test

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/internal/base/sleep"
	"github.com/chord-plugin/chord-plugin/internal/locking"
)

func newStore(t *testing.T) *memory.Store {
	store := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, store.Close()) })
	return store
}

func set(t *testing.T, b backend.Backend, key, value string) {
	t.Helper()
	_, err := b.Put(t.Context(), key, []byte(value), backend.PutOptions{})
	require.NoError(t, err)
}

// A link is one host's unreliable way to an in-memory store. It takes a millisecond, so it needs virtual time.
type link struct {
	*memory.Store
	// keeper times the host's locks, as a client's does.
	keeper *locking.Keeper

	mu  sync.Mutex
	rng *rand.Rand
	// loss is the chance that a request is lost, and again that its answer is.
	loss float64
}

func newLink(t *testing.T, store *memory.Store, seed uint64) *link {
	l := &link{Store: store, rng: rand.New(rand.NewPCG(seed, 0))}
	l.keeper = locking.New(sessionsOf{l}, nil)
	t.Cleanup(l.keeper.Close)
	return l
}

func (l *link) setLoss(chance float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.loss = chance
}

func (l *link) loses() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rng.Float64() < l.loss
}

// send makes a call over the link. If its answer is lost, it fails with the given code.
func send[T any](ctx context.Context, l *link, unanswered backend.Code, call func() (T, error)) (none T, _ error) {
	if err := sleep.For(ctx, time.Millisecond); err != nil || l.loses() {
		return none, backend.WithContextError(ctx, backend.Errorf(backend.NoQuorum, "", "the request was lost"))
	}
	v, err := call()
	if l.loses() {
		return none, backend.Errorf(unanswered, "", "the answer was lost")
	}
	return v, err
}

func (l *link) Get(ctx context.Context, key string, opts backend.GetOptions) (*backend.Entry, error) {
	return send(ctx, l, backend.NoQuorum, func() (*backend.Entry, error) { return l.Store.Get(ctx, key, opts) })
}

func (l *link) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (uint64, error) {
	return send(ctx, l, backend.UnknownOutcome, func() (uint64, error) { return l.Store.Put(ctx, key, value, opts) })
}

func (l *link) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return send(ctx, l, backend.NoQuorum, func() (*backend.ListResult, error) { return l.Store.List(ctx, q) })
}

func (l *link) Txn(ctx context.Context, ops []backend.TxnOp) (*backend.TxnResult, error) {
	return send(ctx, l, backend.UnknownOutcome, func() (*backend.TxnResult, error) { return l.Store.Txn(ctx, ops) })
}

// Changes leaves out the entries, as the feed of a client does.
func (l *link) Changes(ctx context.Context, q backend.ChangesQuery) (*backend.ChangesResult, error) {
	q.Entries = false
	return send(ctx, l, backend.NoQuorum, func() (*backend.ChangesResult, error) { return l.Store.Changes(ctx, q) })
}

func (l *link) Fence(ctx context.Context, f backend.Fence) error {
	_, err := send(ctx, l, backend.UnknownOutcome, func() (any, error) { return nil, l.Store.Fence(ctx, f) })
	return err
}

func (l *link) Lock(ctx context.Context, opts backend.LockOptions) (backend.Lock, error) {
	return l.keeper.Lock(ctx, opts)
}

func (l *link) DestroySession(ctx context.Context, id string) error {
	return l.keeper.DestroySession(ctx, id)
}

// sessionsOf is a link as its keeper sees it.
type sessionsOf struct{ *link }

func (s sessionsOf) RenewSession(ctx context.Context, id string) (*backend.Session, error) {
	return send(ctx, s.link, backend.UnknownOutcome, func() (*backend.Session, error) { return s.Store.RenewSession(ctx, id) })
}

func (s sessionsOf) DestroySession(ctx context.Context, id string) error {
	_, err := send(ctx, s.link, backend.UnknownOutcome, func() (any, error) { return nil, s.Store.DestroySession(ctx, id) })
	return err
}
