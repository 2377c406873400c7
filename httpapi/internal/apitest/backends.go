package apitest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
	"github.com/chord-plugin/chord-plugin/backend/ringadmin"
)

// Scripted is a backend whose methods call the test's functions. An unset function panics, which net/http
// turns into a broken connection and thus fails the test.
type Scripted struct {
	backend.Backend
	OnGet    func(ctx context.Context, key string) (*backend.Entry, error)
	OnPut    func(ctx context.Context, key string) (uint64, error)
	OnDelete func(ctx context.Context, key string) error
	OnList   func(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error)
}

func (s *Scripted) Limits() backend.Limits { return backend.DefaultLimits() }

func (s *Scripted) Get(ctx context.Context, key string, _ backend.GetOptions) (*backend.Entry, error) {
	return s.OnGet(ctx, key)
}

func (s *Scripted) Put(ctx context.Context, key string, _ []byte, _ backend.PutOptions) (uint64, error) {
	return s.OnPut(ctx, key)
}

func (s *Scripted) Delete(ctx context.Context, key string, _ backend.DeleteOptions) error {
	return s.OnDelete(ctx, key)
}

func (s *Scripted) Pop(ctx context.Context, key string) (*backend.Entry, error) {
	return s.OnGet(ctx, key)
}

func (s *Scripted) PopItem(ctx context.Context) (*backend.Entry, error) {
	return s.OnGet(ctx, "")
}

func (s *Scripted) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	return s.OnList(ctx, q)
}

// Recorder is an in-memory backend that also stores records, as a ring does.
type Recorder struct {
	*memory.Store
	records *memory.Store
}

// NewRecorder adds records to store, which must be a *memory.Store.
func NewRecorder(t *testing.T, store backend.Backend) *Recorder {
	records := memory.New(backend.DefaultLimits())
	t.Cleanup(func() { require.NoError(t, records.Close()) })
	return &Recorder{store.(*memory.Store), records}
}

func (r *Recorder) Record(ctx context.Context, name string, _ bool) (*backend.Entry, error) {
	return r.records.Get(ctx, name, backend.GetOptions{})
}

func (r *Recorder) Records(ctx context.Context, prefix string) (*backend.ListResult, error) {
	return r.records.List(ctx, backend.ListQuery{Prefix: prefix, Values: true})
}

func (r *Recorder) ChangeRecords(ctx context.Context, ops []backend.TxnOp) error {
	_, err := r.records.Txn(ctx, ops)
	return err
}

func (r *Recorder) Locks(ctx context.Context, session string) (*backend.ListResult, error) {
	all, err := r.List(ctx, backend.ListQuery{Values: true})
	all.Items = slices.DeleteFunc(all.Items, func(it backend.ListItem) bool { return it.Entry.Session != session })
	return all, err
}

// Restorer is a backend that supports snapshots and restores.
type Restorer struct {
	backend.Backend
	ReadErr error // if set, ends a read after the first key
}

func (w *Restorer) ReadInstant(_ context.Context, do func(at ringadmin.Instance) error) error {
	return do(w)
}

func (w *Restorer) At() time.Time { return time.UnixMilli(1e12) }

func (w *Restorer) Each(prefix string, values bool, take func(*ringadmin.InstantEntry) error) error {
	page, err := w.List(context.Background(), backend.ListQuery{Prefix: prefix, Values: true})
	if err != nil {
		return err
	}
	for _, it := range page.Items {
		e := ringadmin.InstantEntry{Entry: *it.Entry, Size: len(it.Entry.Value)}
		if !values {
			e.Value = nil
		}
		if err := take(&e); err != nil {
			return err
		}
		if values && w.ReadErr != nil {
			return w.ReadErr
		}
	}
	return nil
}

func (w *Restorer) Restore(ctx context.Context, opts ringadmin.RestoreOptions, entries func(take func(*backend.Entry) error) error) (n int, err error) {
	page, err := w.List(ctx, backend.ListQuery{})
	if err != nil || len(page.Items) > 0 && !opts.Replace {
		return 0, errors.Join(err, backend.Errorf(backend.Invalid, "", "it holds keys"))
	}
	for _, it := range page.Items {
		if err := w.Delete(ctx, it.Name, backend.DeleteOptions{}); err != nil {
			return 0, err
		}
	}
	return n, entries(func(e *backend.Entry) error {
		n++
		_, err := w.Put(ctx, e.Key, e.Value, backend.PutOptions{Flags: e.Flags})
		return err
	})
}

// WatchOnly is a backend whose only optional capability is watching.
type WatchOnly struct {
	backend.Backend
	backend.Watcher
}
