package backend_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/chord-plugin/chord-plugin/backend"
)

func appendX(old *backend.Entry) ([]byte, error) {
	if old == nil {
		return []byte("x"), nil
	}
	return append(old.Value, 'x'), nil
}

func TestModifyAmongManyWriters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers = 200
		b := newLink(t, newStore(t), 0)
		var lengths sync.Map
		var wg sync.WaitGroup
		for range writers {
			wg.Go(func() {
				value, err := backend.Modify(t.Context(), b, "k", backend.PutOptions{Flags: 7}, appendX)
				assert.NoError(t, err)
				_, isRepeated := lengths.LoadOrStore(len(value), true)
				assert.False(t, isRepeated)
			})
		}
		wg.Wait()
		e, err := b.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		require.Len(t, e.Value, writers)
		require.EqualValues(t, 7, e.Flags)
	})
}

func TestModifyKeepsFlagsAndLifetime(t *testing.T) {
	store := newStore(t)
	modify := func(opts backend.PutOptions) []any {
		_, err := backend.Modify(t.Context(), store, "k", opts, appendX)
		require.NoError(t, err)
		e, err := store.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		return []any{int(e.Flags), e.ExpiresAfter}
	}
	require.Equal(t, []any{7, time.Hour}, modify(backend.PutOptions{Flags: 7, ExpiresAfter: time.Hour}))
	require.Equal(t, []any{7, time.Hour}, modify(backend.PutOptions{}))
	require.Equal(t, []any{8, time.Minute}, modify(backend.PutOptions{Flags: 8, ExpiresAfter: time.Minute}))
}

// failingPut fails its first puts with a code, after it has applied them if that is UnknownOutcome.
type failingPut struct {
	backend.Backend
	code  backend.Code
	times int
}

func (f *failingPut) Put(ctx context.Context, key string, value []byte, opts backend.PutOptions) (index uint64, err error) {
	if f.times == 0 || f.code == backend.UnknownOutcome {
		index, err = f.Backend.Put(ctx, key, value, opts)
	}
	if f.times == 0 {
		return index, err
	}
	f.times--
	return 0, backend.Errorf(f.code, key, "injected")
}

func TestModifyRepeatsOnlyWritesWithoutEffect(t *testing.T) {
	for code, want := range map[backend.Code]struct {
		code  backend.Code
		value string
	}{
		backend.Conflict: {0, "x"}, backend.NoQuorum: {0, "x"}, backend.NotReady: {0, "x"},
		backend.UnknownOutcome: {backend.UnknownOutcome, "x"},
		backend.Fenced:         {backend.Fenced, ""}, backend.Closed: {backend.Closed, ""}, backend.TooLarge: {backend.TooLarge, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &failingPut{newStore(t), code, 3}
			_, err := backend.Modify(t.Context(), b, "k", backend.PutOptions{}, appendX)
			require.Equal(t, want.code, backend.CodeOf(err), code)
			value, err := backend.GetOr(t.Context(), b, "k", nil)
			require.NoError(t, err)
			require.Equal(t, want.value, string(value), code)
		})
	}
}

func TestModifyGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		refusal := errors.Join(errors.New("the caller's own"), backend.ErrConflict)
		_, err := backend.Modify(ctx, store, "k", backend.PutOptions{}, func(*backend.Entry) ([]byte, error) { return []byte("x"), refusal })
		require.Same(t, refusal, err)
		_, err = backend.Modify(ctx, store, "k", backend.PutOptions{If: backend.IfAbsent()}, appendX)
		require.ErrorIs(t, err, backend.ErrInvalid)
		_, err = backend.Modify(ctx, &failingPut{store, backend.Conflict, -1}, "k", backend.PutOptions{}, appendX)
		require.ErrorIs(t, err, backend.ErrConflict)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		e, err := store.Get(t.Context(), "k", backend.GetOptions{})
		require.NoError(t, err)
		require.Nil(t, e)
	})
}
