//go:build postgres

package openbao

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

var (
	_ physical.TransactionalBackend = (*sqlBackend)(nil)
	_ physical.FencingHABackend     = (*sqlBackend)(nil)
	_ physical.RemoteLock           = sqlLock{}
)

// A sqlBackend gives package pghost the interfaces of OpenBao's PostgreSQL storage, which is not part of the SDK. It
// checks nothing itself, so every refusal is the server's or the driver's.
type sqlBackend struct {
	sqlStorage
	host *pghost.Host
	// transactions leaves some of the pool's connections to the checks that precede commits.
	transactions *physical.PermitPool
}

// connect starts a host, which ends with the test.
func connect(t *testing.T, url string) *sqlBackend {
	t.Helper()
	host, err := pghost.Open(t.Context(), pghost.Config{Product: hostsql.OpenBao, URL: url})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, host.Close()) })
	return &sqlBackend{sqlStorage{host.Storage}, host, physical.NewPermitPool(physical.DefaultParallelTransactions)}
}

// sqlStorage has the methods of both a backend and a transaction.
type sqlStorage struct{ pghost.Storage }

func (s sqlStorage) Get(ctx context.Context, key string) (*physical.Entry, error) {
	value, found, err := s.Storage.Get(ctx, key)
	if !found {
		return nil, err
	}
	return &physical.Entry{Key: key, Value: value}, nil
}

func (s sqlStorage) Put(ctx context.Context, e *physical.Entry) error {
	return s.Storage.Put(ctx, e.Key, e.Value)
}

func (b *sqlBackend) BeginTx(ctx context.Context) (physical.Transaction, error) {
	return b.begin(ctx, false)
}

func (b *sqlBackend) BeginReadOnlyTx(ctx context.Context) (physical.Transaction, error) {
	return b.begin(ctx, true)
}

func (b *sqlBackend) begin(ctx context.Context, readOnly bool) (physical.Transaction, error) {
	b.transactions.Acquire()
	tx, err := b.host.Begin(ctx, readOnly)
	if err != nil {
		b.transactions.Release()
		return nil, err
	}
	return sqlTransaction{sqlStorage{tx.Storage}, tx, sync.OnceFunc(b.transactions.Release)}, nil
}

type sqlTransaction struct {
	sqlStorage
	tx      *pghost.Tx
	release func()
}

func (t sqlTransaction) Commit(ctx context.Context) error {
	defer t.release()
	return t.tx.Commit(ctx)
}

func (t sqlTransaction) Rollback(context.Context) error {
	defer t.release()
	return t.tx.Rollback()
}

func (b *sqlBackend) HAEnabled() bool { return true }

func (b *sqlBackend) LockWith(key, value string) (physical.Lock, error) {
	return sqlLock{b.host.NewLock(key, value)}, nil
}

func (b *sqlBackend) RegisterActiveNodeLock(l physical.Lock) error {
	lock, ok := l.(sqlLock)
	if !ok {
		return fmt.Errorf("the lock is a %T; register a lock from this storage", l)
	}
	b.host.Register(lock.lock)
	return nil
}

type sqlLock struct{ lock *pghost.Lock }

func (l sqlLock) Lock(stop <-chan struct{}) (<-chan struct{}, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	lost, err := l.lock.Lock(ctx)
	if errors.Is(err, context.Canceled) {
		return nil, nil
	}
	return lost, err
}

func (l sqlLock) Unlock() error { return l.lock.Unlock(context.Background()) }

func (l sqlLock) Value() (bool, string, error) { return l.lock.Value(context.Background()) }

func (l sqlLock) IsActivelyHeld(ctx context.Context) (bool, error) { return l.lock.IsHeld(ctx) }
