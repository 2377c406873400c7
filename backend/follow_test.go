package backend_test

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
	"github.com/chord-plugin/chord-plugin/backend/memory"
)

// deleted stands for a nil entry in the results of follow.
const deleted = "(deleted)"

// follow returns a function that waits for the next batch under "p/", and returns its values.
func follow(t *testing.T, b backend.Backend) (next func() map[string]string) {
	pull, stop := iter.Pull2(backend.Follow(t.Context(), b, "p/"))
	t.Cleanup(stop)
	return func() map[string]string {
		t.Helper()
		batch, err, ok := pull()
		require.True(t, ok)
		require.NoError(t, err)
		values := map[string]string{}
		for key, e := range batch {
			values[key] = deleted
			if e != nil {
				values[key] = string(e.Value)
			}
		}
		return values
	}
}

// upgrading is a store whose change feed is not available yet.
type upgrading struct{ *memory.Store }

func (upgrading) Changes(context.Context, backend.ChangesQuery) (*backend.ChangesResult, error) {
	return nil, backend.Errorf(backend.Unsupported, "", "finish the upgrade")
}

func TestFollow(t *testing.T) {
	for name, wrap := range map[string]func(*testing.T, *memory.Store) backend.Backend{
		"a feed with entries":    func(_ *testing.T, s *memory.Store) backend.Backend { return s },
		"a feed without entries": func(t *testing.T, s *memory.Store) backend.Backend { return newLink(t, s, 0) },
		"a feed that forgets": func(_ *testing.T, s *memory.Store) backend.Backend {
			s.SetChangeLogSize(1)
			return s
		},
		"a feed that is unsupported": func(_ *testing.T, s *memory.Store) backend.Backend { return upgrading{s} },
		"only watches": func(_ *testing.T, s *memory.Store) backend.Backend {
			return struct {
				backend.Backend
				backend.Watcher
			}{s, s}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := newStore(t)
				b := wrap(t, store)
				require.Empty(t, follow(t, b)(), "the first batch comes even without any key")
				want := map[string]string{}
				for i := range 100 {
					want[fmt.Sprint("p/", i)] = "old"
					set(t, store, fmt.Sprint("p/", i), "old")
				}
				next := follow(t, b)
				require.Equal(t, want, next())

				set(t, store, "p/1", "new")
				set(t, store, "p/added", "new")
				set(t, store, "p/brief", "new")
				set(t, store, "other", "new")
				for _, key := range []string{"p/2", "p/brief"} {
					require.NoError(t, store.Delete(t.Context(), key, backend.DeleteOptions{}))
				}
				require.Equal(t, map[string]string{"p/1": "new", "p/added": "new", "p/2": deleted}, next())

				time.AfterFunc(time.Hour, func() { set(t, store, "p/2", "back") })
				require.Equal(t, map[string]string{"p/2": "back"}, next(), "no empty batch comes in between")
			})
		})
	}
}

// racing is a store in which a key changes right after each listing.
type racing struct {
	*memory.Store
	t *testing.T
}

func (r racing) List(ctx context.Context, q backend.ListQuery) (*backend.ListResult, error) {
	defer set(r.t, r.Store, "p/late", "new")
	return r.Store.List(ctx, q)
}

func TestFollowMissesNoChangeAfterItsListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := follow(t, racing{newStore(t), t})
		require.Empty(t, next())
		require.Equal(t, map[string]string{"p/late": "new"}, next())
	})
}

func TestFollowWaitsOutAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		b := newLink(t, store, 0)
		next := follow(t, b)
		for _, value := range []string{"before the first batch", "after it"} {
			b.setLoss(1)
			time.AfterFunc(time.Minute, func() { b.setLoss(0) })
			set(t, store, "p/k", value)
			require.Equal(t, map[string]string{"p/k": value}, next())
		}
	})
}

func TestFollowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		lastError := func(ctx context.Context, b backend.Backend, prefix string) (last error) {
			for _, err := range backend.Follow(ctx, b, prefix) {
				require.NoError(t, last, "the iteration goes on after an error")
				last = err
			}
			return last
		}
		require.ErrorIs(t, lastError(t.Context(), store, "/"), backend.ErrInvalid)
		require.ErrorContains(t, lastError(t.Context(), struct{ backend.Backend }{store}, "p/"), "a change feed or watches")

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, lastError(ctx, store, "p/"), context.DeadlineExceeded)
		time.AfterFunc(time.Hour, func() { _ = store.Close() })
		require.ErrorIs(t, lastError(t.Context(), store, "p/"), backend.ErrClosed)
	})
}
