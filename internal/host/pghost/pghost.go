// Package pghost plays the part of Vault's or OpenBao's PostgreSQL storage in tests. It sends the statements of package
// hostsql with the hosts' driver and at their intervals, to the agent's socket or to a real PostgreSQL.
package pghost

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/chord-plugin/chord-plugin/internal/host/hostsql"
)

// Config says which host to play, and how.
type Config struct {
	// Product is hostsql.Vault or hostsql.OpenBao.
	Product string
	// Cockroach makes Vault send the statements of its storage "cockroachdb". Unlike Vault, it still abandons a statement
	// when its context ends.
	Cockroach bool
	// URL is the stanza's connection_url.
	URL string
	// Dial, if not nil, makes the connections instead.
	Dial func(context.Context) (net.Conn, error)
	// MaxConns is the stanza's max_parallel. 0 means 128, the hosts' default.
	MaxConns int
}

// A Host is one process's storage. It is safe for concurrent use.
type Host struct {
	Storage
	DB *sql.DB
	// registered is the lock that OpenBao checks before each write, or nil.
	registered atomic.Pointer[Lock]
}

// Open connects, and sends what a host sends when it starts.
func Open(ctx context.Context, cfg Config) (*Host, error) {
	driver, err := pgx.ParseConfig(cfg.URL + " sslmode=disable")
	if err != nil {
		return nil, err
	}
	driver.Tracer = changeTracer{}
	if cfg.Dial != nil {
		driver.LookupFunc = func(_ context.Context, host string) ([]string, error) { return []string{host}, nil }
		driver.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) { return cfg.Dial(ctx) }
	}
	h := &Host{DB: stdlib.OpenDB(*driver)}
	h.Storage = Storage{product: cfg.Product, cockroach: cfg.Cockroach, db: h.DB, beforeWrite: h.checkRegistered}
	if cfg.MaxConns == 0 {
		cfg.MaxConns = 128
	}
	h.DB.SetMaxOpenConns(cfg.MaxConns)
	h.DB.SetMaxIdleConns(cfg.MaxConns)
	if err := h.start(ctx); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

func (h *Host) start(ctx context.Context) error {
	if h.cockroach {
		return h.execAll(ctx, hostsql.CockroachCreateKeys, hostsql.CockroachCreateLocks)
	}
	var supported bool
	if err := h.DB.QueryRowContext(ctx, hostsql.CheckVersion).Scan(&supported); err != nil {
		return err
	}
	if h.product == hostsql.Vault {
		return nil
	}
	return h.execAll(ctx, hostsql.CreateKeys, hostsql.CreateIndex, hostsql.CreateLocks)
}

func (h *Host) execAll(ctx context.Context, statements ...string) error {
	for _, statement := range statements {
		if _, err := h.DB.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// Close closes the connections with a goodbye.
func (h *Host) Close() error { return h.DB.Close() }

// A database is a pool or a transaction.
type database interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Storage has the operations of both a Host and a Tx.
type Storage struct {
	product   string
	cockroach bool
	db        database
	// beforeWrite may refuse a write.
	beforeWrite func(context.Context) error
}

// exec runs a statement, and reports whether it has changed a row.
func (s Storage) exec(ctx context.Context, statement string, args ...any) (bool, error) {
	var changed bool
	ctx = context.WithValue(ctx, changeTracer{}, &changed)
	_, err := s.db.ExecContext(ctx, hostsql.For(s.product, statement), args...)
	return changed, err
}

// A changeTracer sets the Boolean that a context has under it. It replaces sql.Result.RowsAffected, which locks a
// connection that is already back in the pool. In virtual time, the next statement on that connection might never end.
type changeTracer struct{}

func (changeTracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return ctx
}

func (changeTracer) TraceQueryEnd(ctx context.Context, _ *pgx.Conn, end pgx.TraceQueryEndData) {
	if changed, ok := ctx.Value(changeTracer{}).(*bool); ok {
		*changed = end.CommandTag.RowsAffected() > 0
	}
}

// column returns the rows of a statement. Unlike a host, it notices an error after the first of them.
func column[T any](ctx context.Context, s Storage, statement string, args ...any) (all []T, _ error) {
	rows, err := s.db.QueryContext(ctx, hostsql.For(s.product, statement), args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var value T
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		all = append(all, value)
	}
	return all, rows.Err()
}

// split returns the path of a key's folder, and its name there.
func split(key string) (folder, name string) { return path.Split("/" + key) }

// Get returns the value of a key, and whether it exists.
func (s Storage) Get(ctx context.Context, key string) (value []byte, found bool, err error) {
	var values [][]byte
	if s.cockroach {
		values, err = column[[]byte](ctx, s, hostsql.CockroachGet, key)
	} else {
		folder, name := split(key)
		values, err = column[[]byte](ctx, s, hostsql.Get, folder, name)
	}
	if len(values) == 0 || err != nil {
		return nil, false, err
	}
	return values[0], true, nil
}

// Put stores a value.
func (s Storage) Put(ctx context.Context, key string, value []byte) error {
	if err := s.beforeWrite(ctx); err != nil {
		return err
	}
	if s.cockroach {
		_, err := s.exec(ctx, hostsql.CockroachPut, key, value)
		return err
	}
	folder, name := split(key)
	parent, _ := path.Split(strings.TrimSuffix(folder, "/"))
	_, err := s.exec(ctx, hostsql.Put, parent, folder, name, value)
	return err
}

// Delete removes a key.
func (s Storage) Delete(ctx context.Context, key string) error {
	if err := s.beforeWrite(ctx); err != nil {
		return err
	}
	if s.cockroach {
		_, err := s.exec(ctx, hostsql.CockroachDelete, key)
		return err
	}
	folder, name := split(key)
	_, err := s.exec(ctx, hostsql.Delete, folder, name)
	return err
}

// List returns the names directly under a prefix.
func (s Storage) List(ctx context.Context, prefix string) ([]string, error) {
	if s.cockroach {
		paths, err := column[string](ctx, s, hostsql.CockroachList, prefix+"%")
		return namesUnder(prefix, paths), err
	}
	if s.product == hostsql.Vault {
		return column[string](ctx, s, hostsql.ListUnsorted, "/"+prefix)
	}
	return column[string](ctx, s, hostsql.List, "/"+prefix)
}

// namesUnder returns the sorted names of the keys and folders that paths have directly under a prefix.
func namesUnder(prefix string, paths []string) (names []string) {
	for _, p := range paths {
		names = append(names, strings.SplitAfter(strings.TrimPrefix(p, prefix), "/")[0])
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// ListPage returns those that are greater than after. A positive limit caps their number.
func (s Storage) ListPage(ctx context.Context, prefix, after string, limit int) ([]string, error) {
	if limit > 0 {
		return column[string](ctx, s, hostsql.ListPage, "/"+prefix, after, limit)
	}
	return column[string](ctx, s, hostsql.ListAfter, "/"+prefix, after)
}

// A Tx is one of OpenBao's transactions.
type Tx struct {
	Storage
	h  *Host
	tx *sql.Tx
}

// Begin starts a transaction, which is rolled back when ctx ends.
func (h *Host) Begin(ctx context.Context, readOnly bool) (*Tx, error) {
	tx, err := h.DB.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: readOnly})
	if err != nil {
		return nil, err
	}
	unchecked := func(context.Context) error { return nil }
	return &Tx{Storage{product: h.product, db: tx, beforeWrite: unchecked}, h, tx}, nil
}

// Commit checks the registered lock through another connection, and then commits.
func (t *Tx) Commit(ctx context.Context) error {
	if err := t.h.checkRegistered(ctx); err != nil {
		return errors.Join(err, t.Rollback())
	}
	return t.tx.Commit()
}

// Rollback discards the writes.
func (t *Tx) Rollback() error { return t.tx.Rollback() }
