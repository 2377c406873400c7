package hostsim

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
	"github.com/chord-plugin/chord-plugin/internal/host/pghost"
)

// serializationFailure is the SQLSTATE of a conflict.
const serializationFailure = "40001"

// A sqlAccess is the access of a server on the socket.
type sqlAccess struct {
	*pghost.Host
	product string
	// permits limits the open transactions, as transaction_max_parallel does. A commit needs a second connection.
	permits chan struct{}
}

// outcome translates the error of a statement.
//
// After a cancellation, it lets the agent see the request before the client can send one that conflicts with it. A host
// cannot know which of the two takes effect last, with any database, but the history needs their order.
func outcome(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		wait(context.Background(), time.Nanosecond)
	}
	if answer, ok := errors.AsType[*pgconn.PgError](err); ok && answer.Code == serializationFailure {
		return backend.Errorf(backend.TxnConflict, "", "%w", err)
	}
	return err
}

func getEntry(ctx context.Context, s pghost.Storage, key string) (*backend.Entry, error) {
	value, found, err := s.Get(ctx, key)
	if !found {
		return nil, outcome(ctx, err)
	}
	return &backend.Entry{Key: key, Value: value}, nil
}

func (a sqlAccess) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return getEntry(ctx, a.Storage, key)
}

func (a sqlAccess) Put(ctx context.Context, key string, value []byte, _ bool) error {
	return outcome(ctx, a.Host.Put(ctx, key, value))
}

func (a sqlAccess) Delete(ctx context.Context, key string, _ bool) error {
	return outcome(ctx, a.Host.Delete(ctx, key))
}

func (a sqlAccess) List(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	if !a.transacts() {
		return a.Host.List(ctx, prefix)
	}
	return a.ListPage(ctx, prefix, after, limit)
}

func (a sqlAccess) transacts() bool { return a.product == hostsql.OpenBao }

// refused is true for an answer of the agent, unless that says that the lock is gone. The host may not know that yet.
func (a sqlAccess) refused(err error) bool {
	answer, ok := errors.AsType[*pgconn.PgError](err)
	return ok && !strings.Contains(answer.Message, context.Canceled.Error())
}

func (a sqlAccess) abandoned(err error) bool {
	_, answered := errors.AsType[*pgconn.PgError](err)
	return !answered
}

func (a sqlAccess) begin(ctx context.Context, readOnly bool) (transaction, error) {
	select {
	case a.permits <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	release := sync.OnceFunc(func() { <-a.permits })
	tx, err := a.Begin(ctx, readOnly)
	if err != nil {
		release()
		return nil, err
	}
	return &sqlTx{tx: tx, ctx: ctx, release: release}, nil
}

type sqlTx struct {
	tx      *pghost.Tx
	ctx     context.Context
	release func()
	wrote   bool
}

func (t *sqlTx) Get(ctx context.Context, key string) (*backend.Entry, error) {
	return getEntry(ctx, t.tx.Storage, key)
}

// List walks the folders under the prefix, as a host has to.
func (t *sqlTx) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	r := &backend.ListResult{}
	for folders := []string{q.Prefix}; len(folders) > 0; folders = folders[1:] {
		names, err := t.tx.List(ctx, folders[0])
		if err != nil {
			return nil, outcome(ctx, err)
		}
		for _, name := range names {
			item := backend.ListItem{Name: folders[0] + name}
			if strings.HasSuffix(name, "/") {
				folders = append(folders, item.Name)
				continue
			}
			if q.Values {
				if item.Entry, err = t.Get(ctx, item.Name); err != nil {
					return nil, err
				}
			}
			r.Items = append(r.Items, item)
		}
	}
	return r, nil
}

func (t *sqlTx) Put(key string, value []byte, _ bool) error {
	t.wrote = true
	return t.tx.Put(t.ctx, key, value)
}

func (t *sqlTx) Delete(key string, _ bool) error {
	t.wrote = true
	return t.tx.Delete(t.ctx, key)
}

// Commit rolls back a transaction that has not written, as OpenBao does.
func (t *sqlTx) Commit(ctx context.Context) error {
	if !t.wrote {
		return t.Rollback(ctx)
	}
	defer t.release()
	return outcome(ctx, t.tx.Commit(ctx))
}

func (t *sqlTx) Rollback(context.Context) error {
	defer t.release()
	return t.tx.Rollback()
}
