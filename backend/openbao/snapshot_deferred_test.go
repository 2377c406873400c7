package openbao

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/openbao/openbao/sdk/v2/physical"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// activeOver returns the storage of a server that holds the lock, whose key is "core/lock".
func activeOver(t *testing.T, b backend.Backend) physical.Backend {
	t.Helper()
	s := storageOver(t, b, withStandbyReads)
	lock, err := s.(physical.HABackend).LockWith("core/lock", "active")
	require.NoError(t, err)
	_, err = lock.Lock(nil)
	require.NoError(t, err)
	require.NoError(t, s.(physical.FencingHABackend).RegisterActiveNodeLock(lock))
	return s
}

func requireListed(t *testing.T, b physical.Backend, prefix string, want ...string) {
	t.Helper()
	names, err := b.List(t.Context(), prefix)
	require.NoError(t, err)
	require.Equal(t, want, names)
}

func TestActiveServerListsNamesOnly(t *testing.T) {
	a := &limitRecorder{Store: newMemory()}
	b, ctx := activeOver(t, a), t.Context()
	put(t, b, "x/a", "1")
	put(t, b, "x/b/c", "2")
	for _, end := range []func(physical.Transaction, context.Context) error{physical.Transaction.Rollback, physical.Transaction.Commit} {
		tx := beginReadOnly(t, b)
		requireListed(t, tx, "x/", "a", "b/")
		put(t, b, "elsewhere", "1")
		names, err := tx.ListPage(ctx, "x/", "b/", 10)
		require.NoError(t, err)
		require.Empty(t, names)
		require.NoError(t, end(tx, ctx))
		put(t, b, "x/a", "3")
	}
	require.Empty(t, a.listed)
}

func TestActiveServersWritesPreserveTheSnapshot(t *testing.T) {
	ctx := t.Context()
	for name, write := range map[string]func(b physical.Backend) error{
		"put":    func(b physical.Backend) error { return b.Put(ctx, &physical.Entry{Key: "x/a"}) },
		"create": func(b physical.Backend) error { return b.Put(ctx, &physical.Entry{Key: "x/new"}) },
		"delete": func(b physical.Backend) error { return b.Delete(ctx, "x/a") },
		"commit": func(b physical.Backend) error {
			tx, err := b.(physical.TransactionalBackend).BeginTx(ctx)
			require.NoError(t, err)
			return errors.Join(tx.Delete(ctx, "x/b/c"), tx.Commit(ctx))
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := activeOver(t, newMemory())
			put(t, b, "x/a", "1")
			put(t, b, "x/b/c", "2")
			tx := beginReadOnly(t, b)
			requireListed(t, tx, "x/", "a", "b/")
			require.NoError(t, write(b))
			require.Equal(t, "1", get(t, tx, "x/a"))
			require.Nil(t, get(t, tx, "x/new"))
			requireListed(t, tx, "x/b/", "c")
			require.NoError(t, tx.Commit(ctx), "one instant")
		})
	}
}

func TestWriteThatBypassesTheActiveServer(t *testing.T) {
	shared, ctx := newMemory(), t.Context()
	b, other := activeOver(t, shared), storageOver(t, shared, nil)
	put(t, b, "x/a", "1")
	put(t, b, "x/b", "1")

	tx := beginReadOnly(t, b)
	requireListed(t, tx, "x/", "a", "b")
	put(t, other, "x/a", "2")
	require.Equal(t, "2", get(t, tx, "x/a"), "the names are the same, so the snapshot is the later one")
	require.NoError(t, tx.Commit(ctx))

	tx = beginReadOnly(t, b)
	requireListed(t, tx, "x/", "a", "b")
	require.NoError(t, other.Delete(ctx, "x/a"))
	for _, key := range []string{"x/a", "x/b"} {
		_, err := tx.Get(ctx, key)
		require.ErrorIs(t, err, physical.ErrTransactionCommitFailure)
	}
	require.ErrorIs(t, tx.Commit(ctx), physical.ErrTransactionCommitFailure)
}

// listHook calls after once, when the first listing has been read.
type listHook struct {
	*memory.Store
	once  sync.Once
	after func()
}

func (h *listHook) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	defer h.once.Do(h.after)
	return h.Store.List(ctx, q)
}

func TestWriteDuringTheListingOfNames(t *testing.T) {
	h := &listHook{Store: newMemory()}
	b := activeOver(t, h)
	put(t, b, "x/a", "1")
	put(t, b, "x/b", "2")
	var deleted error
	h.after = func() { deleted = b.Delete(t.Context(), "x/a") }
	tx := beginReadOnly(t, b)
	requireListed(t, tx, "x/", "b")
	require.NoError(t, deleted)
	require.Equal(t, "2", get(t, tx, "x/b"))
}

// Whatever the first page was, the second equals that of the storage.
func TestPagesAfterADeferredPrefetch(t *testing.T) {
	b, ctx := activeOver(t, newMemory()), t.Context()
	for _, key := range []string{"x/", "x/a", "x/a/b", "x/a0", "x/b/c"} {
		put(t, b, key, key)
	}
	type page struct {
		after string
		limit int
	}
	var pages []page
	for _, after := range []string{"", "a", "a/", "b", "~"} {
		for _, limit := range []int{0, 1, 2, 5} {
			pages = append(pages, page{after, limit})
		}
	}
	for _, first := range pages {
		for _, second := range pages {
			tx := beginReadOnly(t, b)
			for _, p := range []page{first, second} {
				want, err := b.ListPage(ctx, "x/", p.after, p.limit)
				require.NoError(t, err)
				got, err := tx.ListPage(ctx, "x/", p.after, p.limit)
				require.NoError(t, err)
				require.Equal(t, want, got, "%v, then %v", first, second)
			}
			require.NoError(t, tx.Commit(ctx))
		}
	}
}

// Writers create and delete pairs of keys while readers list and get them. The SDK's suite does the same, but
// at a server without the lock.
func TestListedKeysStayReadableAtTheActiveServer(t *testing.T) {
	b, ctx := activeOver(t, newMemory()).(physical.TransactionalBackend), t.Context()
	write := func(pair string, round int) error {
		tx, err := b.BeginTx(ctx)
		if err != nil {
			return err
		}
		for _, key := range []string{"x/" + pair + "a", "x/" + pair + "b"} {
			if round%2 == 0 {
				err = errors.Join(err, tx.Put(ctx, &physical.Entry{Key: key, Value: fmt.Append(nil, round)}))
			} else {
				err = errors.Join(err, tx.Delete(ctx, key))
			}
		}
		return errors.Join(err, tx.Commit(ctx))
	}
	read := func() error {
		tx, err := b.BeginReadOnlyTx(ctx)
		if err != nil {
			return err
		}
		names, err := tx.List(ctx, "x/")
		if err != nil || len(names)%2 != 0 {
			return errors.Join(err, fmt.Errorf("listed %q", names))
		}
		for pair := range slices.Chunk(names, 2) {
			one, err1 := tx.Get(ctx, "x/"+pair[0])
			two, err2 := tx.Get(ctx, "x/"+pair[1])
			if one == nil || two == nil || !slices.Equal(one.Value, two.Value) {
				return errors.Join(err1, err2, fmt.Errorf("%q are %v and %v", pair, one, two))
			}
		}
		return tx.Commit(ctx)
	}
	errs := make([]error, 4)
	var wg sync.WaitGroup
	for i := range errs {
		wg.Go(func() {
			for round := 0; round < 1000 && errs[i] == nil; round++ {
				errs[i] = errors.Join(read(), write(fmt.Sprint(i), round))
			}
		})
	}
	wg.Wait()
	require.NoError(t, errors.Join(errs...))
}
